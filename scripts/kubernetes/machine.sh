# One machine, with its own containerd, kubelet and kube-proxy. Its disk is a directory that survives a crash.
source "$(dirname "$0")/common.sh"

in_hub() { nsenter --target "$(cat hub.pid)" --net "$@"; }
# The MAC address is fixed, so the neighbours' ARP caches are still right after a reboot.
in_hub ip link add "$NAME" type veth peer name eth0 address "02:00:00:00:00:0$NUMBER" netns $$
in_hub ip link set "$NAME" master switch up
ip address add "10.77.0.1$NUMBER/24" dev eth0
ip link set eth0 up
route_to_other_machines
# Each network namespace has its own copy of these settings.
echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/bridge/bridge-nf-call-iptables

mkdir -p "$NAME"/{lib,cni} "$LOGS/$NAME"
cd "$NAME"
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
mount --bind lib /var/lib
mount --bind "$LOGS/$NAME" /var/log
# The kubelet demands these settings, which would affect the whole host, so it sees ordinary files in their place.
# With protectKernelDefaults, it fails instead of changing any other.
for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1 vm/panic_on_oom=0 \
    kernel/keys/root_maxbytes=25000000 kernel/keys/root_maxkeys=1000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" > "$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

cat > cni/pods.conflist <<END
{"name": "pods", "cniVersion": "1.0.0", "plugins": [{"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
 "ipam": {"type": "host-local", "subnet": "10.78.$NUMBER.0/24"}}]}
END
cat > containerd.toml <<END
version = 2
# These would create /opt/containerd and load a kernel module.
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
restrict_oom_score_adj = true
sandbox_image = "$PAUSE_IMAGE"
stats_collect_period = 600
END
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupRoot: /$CGROUP/$NAME
clusterDNS: [$HUB]
clusterDomain: cluster.local
failSwapOn: false
maxOpenFiles: $(ulimit -Hn)
oomScoreAdj: $OOM_SCORE
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volume-plugins
volumeStatsAggPeriod: 1h
# A nearly full disk must not evict pods, or delete images that cannot be pulled again.
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
END

start containerd --config containerd.toml
retry ctr --namespace k8s.io images import ../pause.tar
start kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$NUMBER" \
    --node-labels "topology.kubernetes.io/zone=zone-${NAME:0:1}" --housekeeping-interval 60s
start_proxy
serve
