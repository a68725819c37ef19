# A manual page. Set: name, version, date.
function plain(s) { gsub(/\\/, "\\e", s); gsub(/-/, "\\-", s); sub(/^['.]/, "\\\\\\&&", s); return s }
function entry(how, text) { printf ".TP\n.B %s\n%s\n", plain(how), plain(text) }

BEGIN { printf ".TH %s 1 %s \"RaftMQ %s\" \"RaftMQ\"\n", toupper(name), date, version }
$1 == "" && $2 == "about" { about = $4; sub(/\.$/, "", about) }
$1 == "" && $2 == "usage" {
  printf ".SH NAME\n%s \\- %s\n.SH SYNOPSIS\n%s\n", name, plain(about), plain($3)
  next
}
$2 == "about" { said = $4; next }
$2 == "usage" {
  if (!commands++) print ".SH SUB\\-COMMANDS"
  printf ".SS %s\n%s\n.PP\n.B %s\n", plain($1), plain(said), plain($3)
  next
}
$2 == "command" { next } # each has a part of its own
$1 != "" && $3 ~ /^-h, --help/ { next }
$1 == "" && !options++ { print ".SH OPTIONS" }
{ entry($3, $4) }
END {
  print ".SH SEE ALSO"
  count = split("mqadmin mqbench mqbroker mqcontroller mqnamesrv mqproxy mqrestart mqshutdown mqstore mqverify", all, " ")
  for (i = 1; i <= count; i++) if (all[i] != name) printf "%s.BR %s (1)", (others++ ? ",\n" : ""), all[i]
  print ""
}
