# What `PROGRAM COMMAND --help` prints, as lines of: command, what it is, how it is written, text. Set: command.
function flush() {
  gsub(/  +/, " ", text)
  if (what != "") printf "%s\t%s\t%s\t%s\n", command, what, written, text
  what = ""
}
function begin(w, how, t) { flush(); what = w; written = how; text = t }

/^Usage: / { begin("usage", substr($0, 8), ""); next }
/^[A-Z][A-Za-z ]*:$/ { flush(); section = $0; next }
/^ *$/ { next }
section == "" && what != "usage" { # what the program is, before anything else
  if (what == "") begin("about", "", $0); else text = text " " $0
  next
}
# An entry is indented by 2, or by 6 when it has no short name; its text follows after two spaces or on lines of its own.
/^  [^ ]/ || /^      --/ {
  line = $0
  sub(/^ +/, "", line)
  split_at = match(line, /  +/)
  how = split_at ? substr(line, 1, split_at - 1) : line
  rest = split_at ? substr(line, split_at + RLENGTH) : ""
  begin(section == "Environment:" ? "variable" : how ~ /^-/ ? "option" : how ~ /^[[<]/ ? "argument" : "command", how, rest)
  next
}
what != "" { sub(/^ +/, ""); text = text (text == "" ? "" : " ") $0 }
END { flush() }
