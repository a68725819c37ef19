# A set stays in the values after `mqadmin removeSet`, because the first one names the StatefulSet, and their order gives the ports.
remaining=
for name in $SETS; do
  [[ $(mqadmin raftStatus -b "$name" 2>&1) = *"$name was removed from the cluster"* ]] || remaining+="${remaining:+ }$name"
done
SETS=$remaining

