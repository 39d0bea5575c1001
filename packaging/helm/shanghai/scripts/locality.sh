# shellcheck shell=bash
# Writes the node's configuration file, with the locality of its machine.
description=$(api "/api/v1/nodes/$MACHINE")
locality=
for tier in region zone; do
    value=$(sed -n "s|^ *\"topology.kubernetes.io/$tier\": \"\(.*\)\".*|\1|p" <<<"$description" | head -1)
    locality+=${value:+$tier=$value,}
done
echo "locality = \"${locality}host=$MACHINE\"" | tee /tmp/locality.toml
