# shellcheck shell=bash
# Waits at most $1 seconds until every range can lose a replica. $2 is the node's HTTP port. A node that does not answer may stop at once.
while ((SECONDS < $1)); do
    answer=$(curl --silent --max-time 10 --write-out ' %{http_code}' "http://127.0.0.1:$2/safe-to-stop")
    # The node gives that reason only if it has no other, and waiting does not change it.
    [[ $answer == *' 503' && $answer != *'fewer than three replicas'* ]] || break
    sleep 1
done
