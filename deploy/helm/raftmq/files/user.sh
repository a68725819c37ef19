# The super user of users.secret: as settings for the server (Java properties), and in a file for mqadmin (YAML).
json() { local text=${1//\\/\\\\}; printf '"%s"' "${text//\"/\\\"}"; }
property() { printf %s "${1//\\/\\\\}"; }
# A Secret that was made from a file often ends with a line break.
user=${SUPER_USER%$'\n'} password=${SUPER_PASSWORD%$'\n'}
RAFTMQ_innerClientAuthenticationCredentials=$(property "{\"accessKey\":$(json "$user"),\"secretKey\":$(json "$password")}")
export RAFTMQ_innerClientAuthenticationCredentials
(umask 077 && printf 'accessKey: %s\nsecretKey: %s\n' "$(json "$user")" "$(json "$password")" >"$RAFTMQ_CREDENTIALS")
