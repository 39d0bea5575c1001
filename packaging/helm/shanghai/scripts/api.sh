# shellcheck shell=bash
set -euo pipefail

# Usage: api PATH [CURL_OPTION]... Prints the answer of the Kubernetes API, one field on each line.
api() {
    local host=$KUBERNETES_SERVICE_HOST
    [[ $host != *:* ]] || host=[$host]
    echo "Authorization: Bearer $(</etc/api/token)" | curl --silent --show-error --fail --max-time 30 --retry 5 \
        --cacert /etc/api/ca.crt --header @- "https://$host:$KUBERNETES_SERVICE_PORT$1?pretty=true" "${@:2}"
}
