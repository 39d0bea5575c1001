# shellcheck shell=bash
# Waits at most $1 seconds until every range can lose a replica. A node that does not answer may stop at once.
while ((SECONDS < $1)); do
    status=$(curl --silent --max-time 10 --output /dev/null --write-out '%{http_code}' http://127.0.0.1:5480/safe-to-stop)
    [[ $status == 503 ]] || break
    sleep 1
done
