# shellcheck shell=bash
# Decommissions the nodes that the StatefulSet is about to lose. A failure stops the upgrade.
current=$(api "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME/scale" | sed -n 's/^ *"replicas": \([0-9]*\).*/\1/p' | head -1)
for ((ordinal = current - 1; ordinal >= REPLICAS; ordinal--)); do
    shanghai decommission --rpc-addr "$NAME-$ordinal.$DOMAIN:5434"
done
# A later pod of the same name must join as a new node. Kubernetes keeps a claim until its pod is gone.
for ((ordinal = current - 1; ordinal >= REPLICAS; ordinal--)); do
    api "/api/v1/namespaces/$NAMESPACE/persistentvolumeclaims/data-$NAME-$ordinal" --request DELETE --output /dev/null
done
