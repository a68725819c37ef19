# Faults for `mqverify --faults`, on machines that run the unit mqcluster. Each command runs in sh, and $HOST is a broker's host.
# ssh and sudo must work without a prompt. The last fault needs nft.
faults:
  - name: kill
    # The unit restarts the broker by itself.
    start: ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n systemctl kill --signal=KILL mqcluster
    heal: ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n systemctl start mqcluster
  - name: freeze
    start: ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n systemctl kill --signal=STOP mqcluster
    heal: ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n systemctl kill --signal=CONT mqcluster
  - name: isolate
    # Clients still reach the machine, but the other replicas do not.
    start: |
      ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n nft -f - <<END
      table inet mqverify {
        chain input { type filter hook input priority 0; tcp dport 10912 drop; tcp sport 10912 drop; }
        chain output { type filter hook output priority 0; tcp dport 10912 drop; tcp sport 10912 drop; }
      }
      END
    # The table is added first, so that this also succeeds when the start has failed.
    heal: |
      ssh -o BatchMode=yes -o ConnectTimeout=10 "$HOST" sudo -n nft -f - <<END
      add table inet mqverify
      delete table inet mqverify
      END
