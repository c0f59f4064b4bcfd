# shellcheck shell=bash
# The areas of `Cluster/run test`. Sourced by run and test.sh.
#
# Columns: name; `test` if every run includes it, `full` if only --full does; stage; the script, if it is one.
# Stages `first` and `second` run side by side, because scripts mostly wait for their servers. Scripts that depend
# on election and lease timeouts are all in `second`. Stage `last` follows them, because a busy machine starves its
# backups. Stage `alone` needs every core, and ends the run.
AREAS="
lint             test  lint
unit             test  unit
consensus        test  alone
seeds            test  alone
simulator        full  alone
planted-bugs     full  alone
idle-groups      full  alone
differential     full  first   Tests/Differential/differential_test.py
etcdctl          test  first   Tests/Clients/etcdctl_test.py
grpc             test  first   Tests/Clients/grpc_test.py
records          test  first   Tests/Clients/records_test.py
client           test  first   Tests/Clients/client_test.py
fhir-keys        test  first   Tests/Clients/fhir_keys_test.py
fhir-cases       test  first   Tests/FHIR/cases_test.py
fhir-http        test  first   Tests/FHIR/http_test.py
fhir-clients     test  first   Tests/FHIR/clients_test.py
fhir-cli         test  second  Tests/FHIR/cli_test.py
pds              test  first   Tests/NHS/pds_test.py
nrl              test  first   Tests/NHS/nrl_test.py
sealed           test  first   Tests/Recovery/sealed_test.py
s3               test  first   Tests/Recovery/s3_test.py
archive          test  second  Tests/Recovery/archive_test.py
drill            test  second  Cluster/drill.py --short
roles            test  first   Tests/Security/matrix_test.py
console-routes   test  first   Tests/Console/routes_test.py
fhir-access      test  first   Tests/Security/fhir_access_test.py
encryption       test  first   Tests/Security/encryption_test.py
access           test  second  Tests/Security/access_test.py
audit            test  second  Tests/Security/audit_test.py
patient-record   test  first   Tests/Security/patient_record_test.py
docs             test  second  Tests/Docs/docs_test.py
stored-data      test  second  Tests/Compatibility/stored_data_test.py
swift-api        test  second  Tests/Compatibility/swift_api_test.py
spinectl         test  second  Tests/Clients/spinectl_test.py
power-loss       test  second  Tests/Durability/power_loss.py
demo             test  second  Cluster/demo.py --generated-only
lab-history      test  first   Tests/Durability/lab_history_test.py
soak-model       test  first   Tests/Durability/soak_model_test.py
soak             test  last    Cluster/soak/__main__.py --seed 761 --steps 4 --restores 1
up               full  first   Tests/Clients/up_test.py
flags            full  first   Tests/Clients/flags_test.py
options          full  first   Tests/Clients/options_test.py
config-file      full  first   Tests/Clients/config_file_test.py
listeners        full  first   Tests/Clients/listeners_test.py
service          full  first   Tests/Clients/service_test.py
package          full  first   Tests/Package/package_test.py
queries          full  first   Tests/Clients/queries_test.py
python-etcd3     full  first   Tests/Clients/python_etcd3_test.py
gateway          full  first   Tests/Clients/gateway_test.py
etcd-snapshot    full  first   Tests/Clients/etcd_snapshot_test.py
tls              full  first   Tests/Clients/tls_test.py
peers            full  first   Tests/Security/peers_test.py
etcd-auth        full  first   Tests/Security/etcd_clients_test.py
restore          full  first   Tests/Clients/restore_test.py
damaged-scans    full  first   Tests/Durability/damaged_scan_test.py
data-directory   full  first   Tests/Durability/data_directory_test.py
limits           full  first   Tests/Clients/limits_test.py
upgrades         full  first   Tests/Durability/upgrade_test.py
clocks           full  first   Tests/Durability/clock_test.py
contexts         full  first   Tests/Clients/contexts_test.py
example          full  first   Tests/Clients/example_test.py
prescriptions    full  first   Tests/Clients/prescriptions_test.py
shutdown         full  first   Tests/Clients/shutdown_test.py
dns              full  first   Tests/Clients/dns_test.py
messages         full  first   Tests/Clients/messages_test.py
scripts          full  first   Tests/Clients/scripts_test.py
benchmarks       full  first   Tests/Clients/bench_test.py
bench-spine      full  first   Tests/Clients/bench_spine_test.py
bench-scale      full  first   Tests/Clients/bench_scale_test.py
watches          full  first   Tests/Clients/watch_test.py
fhir-export      full  first   Tests/FHIR/export_test.py
fhir-reindex     full  first   Tests/FHIR/reindex_test.py
fhir-upgrade     full  first   Tests/FHIR/index_upgrade_test.py
fhir-hooks       full  second  Tests/FHIR/subscriptions_test.py
nhs-access       full  first   Tests/NHS/access_test.py
nhs-failover     full  second  Tests/NHS/failover_test.py
console          full  second  Tests/Console/browser_test.py
secure-restore   full  second  Tests/Security/restore_test.py
alert-rules      full  first   Tests/Monitoring/rules_test.py
monitoring       full  second  Tests/Monitoring/scrape_test.py
alert-runbook    full  second  Tests/Monitoring/runbook_test.py
members          full  second  Tests/Clients/member_test.py
replacement      full  second  Tests/Durability/replacement_test.py
keyspaces        test  second  Tests/Keyspaces/placement_test.py
recreation       full  first   Tests/Keyspaces/recreation_test.py
keyspace-access  full  first   Tests/Keyspaces/access_test.py
keyspace-backups full  second  Tests/Recovery/keyspaces_test.py
fhir-bases       full  first   Tests/Keyspaces/fhir_bases_test.py
scaling          full  second  Tests/Keyspaces/scaling_test.py
capacity         full  second  Tests/Keyspaces/capacity_test.py
shards           full  first   Tests/Keyspaces/shards_test.py
outages          full  second  Tests/Keyspaces/outages_test.py
replica-restarts full  second  Tests/Keyspaces/restarts_test.py
damage           full  second  Tests/Recovery/damage_test.py
tutorial         full  second  Tests/Docs/tutorial_test.py
recovery-runbook full  second  Tests/Recovery/runbook_test.py
move-zone-loss   full  first   Tests/Keyspaces/zone_loss_test.py
replica-space    full  second  Tests/Keyspaces/space_test.py
shard-backups    full  second  Tests/Recovery/shards_test.py
backup-health    full  second  Tests/Recovery/health_test.py
s3-faults        full  first   Tests/Recovery/s3_faults_test.py
restore-kills    full  first   Tests/Recovery/interrupted_test.py
mirror           full  first   Tests/Keyspaces/mirror_test.py
maintenance      full  second  Tests/Operations/maintenance_test.py
self-rebuild     full  second  Tests/Operations/rebuild_test.py
failures         full  second  Tests/Durability/failures_test.py
integrity        full  second  Tests/Durability/integrity_test.py
integrity-enc    full  second  Tests/Durability/integrity_test.py --encrypted
power-loss-enc   full  second  Tests/Durability/power_loss.py --encrypted
leases           full  second  Tests/Durability/lease_test.py
stalls           full  second  Tests/Durability/stall_test.py
doctor           full  second  Tests/Clients/doctor_test.py
space            full  second  Tests/Durability/space_test.py
group-snapshots  full  second  Tests/Durability/snapshot_test.py
lossyfs          full  second  Tests/Durability/lossyfs_test.py
torture          full  second  Tests/Durability/torture_test.py
soak-long        full  last    Cluster/soak/__main__.py --seeds 2 --seconds 180
lab              full  second  Tests/Durability/lab_test.py
charts           full  first   Tests/Deployment/charts_test.py
terraform        full  first   Tests/Deployment/terraform_test.py
kubernetes       full  second  Tests/Deployment/rehearsal_test.py
helm-upgrades    full  second  Tests/Deployment/upgrades_test.py
load-balancer    full  second  Tests/Deployment/balancer_test.py
sync-order       full  second  Tests/Durability/sync_order.py
"

# Prints the rows that the arguments of `Cluster/run test` select: the named areas, all with --full, or the default.
select_areas() {
    awk -v words=" $* " -v count=$# \
        'NF && (count == 0 ? $2 == "test" : index(words, " --full ") || index(words, " " $1 " "))' <<<"$AREAS"
}
