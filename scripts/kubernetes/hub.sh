# The control plane, and the network between the machines. It has no link to the host and no default route.
source "$(dirname "$0")/common.sh"

ip link add switch address 02:00:00:00:00:ff up type bridge
ip address add $HUB/24 dev switch
ip route add $SERVICES dev switch
route_to_other_machines
# Traffic between machines bypasses the hub's firewall. Each network namespace has its own copy of this setting.
echo 0 > /proc/sys/net/bridge/bridge-nf-call-iptables || { echo "run: modprobe br_netfilter"; exit 1; }
echo "nameserver $HUB" > resolv.conf
mount --bind resolv.conf /etc/resolv.conf

# The components share one administrator's token. Pods have service accounts, to which RBAC applies as usual.
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > tokens.csv
openssl genrsa -out accounts.key 2048
openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=kubernetes -keyout api.key -out api.crt \
    -addext "subjectAltName=DNS:kubernetes.default.svc,IP:10.79.0.1,IP:$HUB"
cat > "$KUBECONFIG" <<END
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://$HUB:6443", certificate-authority: api.crt}}]
users: [{name: admin, user: {token: "$token"}}]
END

mkdir etcd
mount -t tmpfs -o mode=700 tmpfs etcd
start etcd --data-dir etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $HUB --advertise-address $HUB \
    --cert-dir . --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens.csv \
    --authorization-mode RBAC --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --service-cluster-ip-range $SERVICES --kubelet-preferred-address-types InternalIP

# Each pod needs a pause image, which would normally come from a registry.
gcc -static -include unistd.h -include signal.h -o pause -x c - <<< 'int main() { signal(SIGTERM, _exit); pause(); }'
tar --create --mode 755 --file layer.tar pause
cat > image.json <<END
{"os": "linux", "architecture": "$(dpkg --print-architecture)", "config": {"User": "65535", "Entrypoint": ["/pause"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | head -c 64)"]}}
END
echo '[{"RepoTags": ["'$PAUSE_IMAGE'"], "Config": "image.json", "Layers": ["layer.tar"]}]' > manifest.json
tar --create --file pause.tar manifest.json image.json layer.tar

cat > Corefile <<END
. {
    bind $HUB
    cache $DNS_CACHE_S
    kubernetes cluster.local in-addr.arpa {
        kubeconfig kubeconfig test
        ttl $DNS_CACHE_S
    }
}
END

retry kubectl get --raw /readyz
start coredns
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --root-ca-file api.crt --service-account-private-key-file accounts.key --flex-volume-plugin-dir "$STATE/plugins"
# Lets clients in the hub use Services, whichever machine is down. kube-proxy insists on the name of a machine.
start_proxy --hostname-override a1
serve
