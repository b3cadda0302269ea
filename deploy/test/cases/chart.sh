# shellcheck shell=bash
# Two releases in one namespace, and the optional parts of the chart.

# certificate NAME writes a certificate for kv.example.org to the Secret kv-tls, as cert-manager does.
certificate() {
	quiet openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj "/CN=$1" \
		-addext subjectAltName=DNS:kv.example.org -keyout "$1.key" -out "$1.crt"
	kubectl create secret tls kv-tls --cert "$1.crt" --key "$1.key" --dry-run=client -o yaml | quiet kubectl apply -f -
}
public_get() {
	curl -sSf --cacert "$1.crt" --connect-to "kv.example.org:443:$(host staging-kring):443" -H "Authorization: Bearer $KRING_TOKEN" \
		https://kv.example.org/v1/kv/who
}
credentials() { kubectl get secret prod-kring-identities prod-kring-token -o 'jsonpath={.items[*].data}'; }

step "install and test"
documented Kubernetes
documented Kubernetes 2
secure prod-kring
KRING_CA=ca.pem KRING_TOKEN=$(<shop.token) quiet kring put shop/1 a
KRING_TOKEN='' fails kring get shop/1
quiet kring put who prod
says 'machine node holds too many copies' kring status

step "a second release, with a certificate, an ingress and backups"
certificate first
serve_s3 s3-keys
small staging --set tls.secretName=kv-tls,ingress.enabled=true,ingress.host=kv.example.org,redis.enabled=true \
	--set backup.enabled=true,backup.target=s3://backups/kring,backup.secretName=s3-keys
quiet helm test staging
production=$KRING_TOKEN
secure staging-kring
KRING_ADDR=https://$(host staging-kring-gateway):8080
export KRING_ADDR
KRING_TOKEN=$production fails kring get who
quiet kring put who staging
[[ $(kring members) != *prod-* && $(public_get first) == staging ]]
printf 'PING\r\nQUIT\r\n' >commands
says 'PONG|NOAUTH' timeout 20 openssl s_client -quiet -verify_return_error -verify_quiet -CAfile first.crt -connect "$(host staging-kring):6379" <commands
undo_delete staging-kring-backup

step "renew the certificate"
certificate second
within 120 public_get second

step "uninstall the second release, and continue its cluster"
quiet helm uninstall staging --wait --cascade foreground
small staging
healthy
[[ $(kring get who) == staging ]]
quiet helm uninstall staging --wait --cascade foreground
secure prod-kring
healthy
[[ $(kring members) != *staging* && $(kring get who) == prod ]]

step "Prometheus scrapes all members with the shipped configuration"
targets=$(kubectl get endpointslices -l app.kubernetes.io/name=prod-kring -o json |
	jq -c '[.items[] | (.ports[] | select(.name == "metrics").port) as $port | .endpoints[].addresses[0] + ":\($port)"]')
cp deploy/monitoring/alerts.yaml .
{ sed '/- targets:/d; s/15s/1s/g' deploy/monitoring/prometheus.yaml && echo "      - targets: $targets"; } >prometheus.yaml
prometheus --config.file=prometheus.yaml --storage.tsdb.path=prometheus --web.listen-address=127.0.0.1:9090 2>prometheus.log &
within 60 says '=> 8 @' promtool query instant http://127.0.0.1:9090 'count(kring_log_dropped_lines_total)'
for metric in coordinator_has_leader=3 node_disk_free_bytes=3 gateway_watch_connected=2; do
	says "=> ${metric#*=} @" promtool query instant http://127.0.0.1:9090 "count(kring_${metric%=*})"
done
kill $!

fill
before=$(credentials)
documented Upgrade
under_load "an upgrade that restarts all members" quiet helm upgrade prod deploy/helm/kring --wait --timeout 10m \
	--set-string 'coordinator.podAnnotations.run=2,node.podAnnotations.run=2,gateway.podAnnotations.run=2'
started prod-kring
[[ $(credentials) == "$before" ]]
same
says 'cannot change security.enabled' helm upgrade prod deploy/helm/kring --set security.enabled=false
