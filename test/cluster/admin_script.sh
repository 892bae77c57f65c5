# The script of admin_script.long.test.ts. It has no retries, and stops at the first command that fails.
# Arguments: Node.js, the directory of the executables, a scratch directory, and the shards to move.
set -eu
node=$1 bin=$2 scratch=$3
shift 3
skerry() { "$node" "$bin/skerry.js" "$@"; }

# Otherwise, the balancer would fill the new store before the script does.
skerry cluster settings set pause.balancing=true
mkfifo "$scratch/ready"
"$node" "$bin/skerry-store.js" --address 127.0.0.1:0 --metrics-address 127.0.0.1:0 --labels host=h4 \
  --placement "$SKERRY_PLACEMENT" --data-dir "$scratch/store-4" >"$scratch/ready" 2>"$scratch/store-4.log" &
exec 3<"$scratch/ready"
read -r ready <&3
echo "$ready"

operator=$(skerry shard move-replica "$1" --from 1 --to 4 --no-wait --output json |
  sed -n 's/.*"operatorId": *\([0-9]*\).*/\1/p')
skerry operator wait "$operator"
shift
for shard in "$@"; do
  skerry shard move-replica "$shard" --from 1 --to 4
done

printf 'voters: 3\nleader: [{ host: h4 }]\n' >"$scratch/policy.yaml"
skerry keyspace policy set orders --file "$scratch/policy.yaml" --wait
skerry store drain 2 --wait
