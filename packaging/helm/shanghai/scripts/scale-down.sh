# shellcheck shell=bash
# Decommissions the nodes that the StatefulSet is about to lose. A failure stops the upgrade.
if ! scale=$(api "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME/scale" --write-out '%{http_code}'); then
    # Argo CD also runs this before the StatefulSet exists.
    [[ $scale == 404 ]] || exit 1
    exit 0
fi
current=$(sed -n 's/^ *"replicas": \([0-9]*\).*/\1/p' <<<"$scale" | head -1)
for ((ordinal = current - 1; ordinal >= REPLICAS; ordinal--)); do
    shanghai decommission --rpc-addr "$NAME-$ordinal.$DOMAIN:5434"
done
# A later pod of the same name must join as a new node. Kubernetes keeps a claim until its pod is gone.
for ((ordinal = current - 1; ordinal >= REPLICAS; ordinal--)); do
    api "/api/v1/namespaces/$NAMESPACE/persistentvolumeclaims/data-$NAME-$ordinal" --request DELETE --output /dev/null
done
