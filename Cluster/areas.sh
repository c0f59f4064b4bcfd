# shellcheck shell=bash
# The areas of `Cluster/run test`. Sourced by run and test.sh.
#
# Columns: the name, and other names after commas; what makes it wait for --full (root, a browser, another build, only long tests), or
# `-`; the stage; the pytest file.
# Stages `apart` and `online` run a few at a time, because tests mostly wait for their servers. Each `apart` area has
# a network of its own; `online` ones download something. Stage `last` follows with half as many at a time, because a
# busy machine starves its backups. Stage `paired` also gets the newest release's server. Stage `alone` needs every
# core, and ends the run. The longest areas come first, so that the lanes end together. Tests/lanes.py runs them.
AREAS="
lint                      -       lint
unit                      -       unit
consensus                 -       alone
kubernetes                root    apart  Tests/Deployment/rehearsal_test.py
helm-upgrades             root    apart  Tests/Deployment/upgrades_test.py
stored-data               -       apart  Tests/Compatibility/stored_data_test.py
demo,drill                -       apart  Tests/Operations/demo_test.py
first-level               -       apart  Tests/Durability/first_level_test.py
secure-restore            -       apart  Tests/Security/restore_test.py
tutorial                  -       apart  Tests/Docs/tutorial_test.py
fhir-partitions           -       apart  Tests/Keyspaces/partitions_test.py
fhir-transactions         -       apart  Tests/Keyspaces/fhir_transactions_test.py
archive                   -       apart  Tests/Recovery/archive_test.py
live-restore              -       apart  Tests/Recovery/live_restore_test.py
restore-ingestion         -       apart  Tests/Recovery/ingestion_test.py
restore-early             -       apart  Tests/Recovery/early_test.py
backup-index              -       apart  Tests/Recovery/index_test.py
backup-coordination       -       apart  Tests/Recovery/coordination_test.py
differential-points       -       apart  Tests/Recovery/increments_test.py
damage                    -       apart  Tests/Recovery/damage_test.py
revert                    -       apart  Tests/Recovery/revert_test.py
late-writes               -       apart  Tests/Recovery/late_writes_test.py
purge                     -       apart  Tests/Durability/purge_test.py
clear-text                -       apart  Tests/Security/clear_text_test.py
replay                    -       apart  Tests/Recovery/replay_test.py
holds                     -       apart  Tests/Recovery/holds_test.py
restored-settings         -       apart  Tests/Recovery/settings_test.py
backup-health             -       apart  Tests/Recovery/health_test.py
restore-kills             -       apart  Tests/Recovery/interrupted_test.py
keyspace-backups          -       apart  Tests/Recovery/keyspaces_test.py
generated-attacks         -       apart  Tests/Recovery/attacks_test.py
recovery-runbook          -       apart  Tests/Recovery/runbook_test.py
document-backups          -       apart  Tests/Recovery/documents_test.py
s3-faults                 -       apart  Tests/Recovery/s3_faults_test.py
s3                        -       apart  Tests/Recovery/s3_test.py
sealed                    -       apart  Tests/Recovery/sealed_test.py
shard-backups             -       apart  Tests/Recovery/shards_test.py
bench-national,bench-spine -       apart  Tests/Clients/bench_national_test.py
bench-publish             -       apart  Tests/Clients/bench_publish_test.py
bench-size                -       apart  Tests/Clients/bench_size_test.py
bench-scale               -       apart  Tests/Clients/bench_scale_test.py
bench-population          -       apart  Tests/Clients/bench_population_test.py
benchmarks                -       apart  Tests/Clients/bench_test.py
builds                    -       apart  Tests/Clients/build_test.py
client                    -       apart  Tests/Clients/client_test.py
config-file               -       apart  Tests/Clients/config_file_test.py
contexts                  -       apart  Tests/Clients/contexts_test.py
fhir-port                 -       apart  Tests/Clients/fhir_port_test.py
closed-output             -       apart  Tests/Clients/closed_output_test.py
dns                       -       apart  Tests/Clients/dns_test.py
doctor                    -       apart  Tests/Clients/doctor_test.py
etcd-snapshot             -       online Tests/Clients/etcd_snapshot_test.py
etcdctl                   -       apart  Tests/Clients/etcdctl_test.py
example                   build   online Tests/Clients/example_test.py
fhir-client               -       apart  Tests/Clients/fhir_client_test.py
fhir-client-services      -       apart  Tests/Clients/fhir_client_services_test.py
fhir-keys                 -       apart  Tests/Clients/fhir_keys_test.py
flags                     -       apart  Tests/Clients/flags_test.py
gateway                   -       apart  Tests/Clients/gateway_test.py
grpc                      -       apart  Tests/Clients/grpc_test.py
limits                    -       apart  Tests/Clients/limits_test.py
listeners                 -       apart  Tests/Clients/listeners_test.py
members                   -       apart  Tests/Clients/member_test.py
messages                  -       apart  Tests/Clients/messages_test.py
options                   -       apart  Tests/Clients/options_test.py
pipeline                  -       apart  Tests/Clients/pipeline_test.py
prescriptions             -       apart  Tests/Clients/prescriptions_test.py
python-etcd3              -       apart  Tests/Clients/python_etcd3_test.py
queries                   -       apart  Tests/Clients/queries_test.py
records                   -       apart  Tests/Clients/records_test.py
restore                   -       apart  Tests/Clients/restore_test.py
retention                 -       apart  Tests/Clients/retention_test.py
scripts                   -       apart  Tests/Clients/scripts_test.py
service                   -       apart  Tests/Clients/service_test.py
shutdown                  -       apart  Tests/Clients/shutdown_test.py
spinectl                  -       apart  Tests/Clients/spinectl_test.py
terms                     -       apart  Tests/Clients/terms_test.py
tls-certificates          -       apart  Tests/Clients/tls_certificate_test.py
tls-policy                -       apart  Tests/Clients/tls_policy_test.py
tls                       -       apart  Tests/Clients/tls_test.py
sample                    -       apart  Tests/Clients/sample_test.py
up                        -       apart  Tests/Clients/up_test.py
watches                   -       apart  Tests/Clients/watch_test.py
command-lines             -       apart  Tests/Compatibility/command_lines_test.py
parity                    build   paired Tests/Parity/parity_test.py
release                   -       apart  Tests/Package/release_test.py
swift-api                 -       apart  Tests/Compatibility/swift_api_test.py
console                   browser apart  Tests/Console/browser_test.py
console-routes            -       apart  Tests/Console/routes_test.py
console-cluster           -       apart  Tests/Console/cluster_test.py
load-balancer             -       apart  Tests/Deployment/balancer_test.py
by-hand                   -       apart  Tests/Deployment/by_hand_test.py
charts                    -       apart  Tests/Deployment/charts_test.py
terraform                 -       online Tests/Deployment/terraform_test.py
differential              -       online Tests/Differential/differential_test.py
docs                      -       apart  Tests/Docs/docs_test.py
clocks                    -       apart  Tests/Durability/clock_test.py
cut-links                 -       apart  Tests/Durability/cut_links_test.py
damaged-scans             -       apart  Tests/Durability/damaged_scan_test.py
data-directory            -       apart  Tests/Durability/data_directory_test.py
failures                  -       apart  Tests/Durability/failures_test.py
integrity,integrity-enc   -       apart  Tests/Durability/integrity_test.py
lab-history               -       apart  Tests/Durability/lab_history_test.py
lab                       root    apart  Tests/Durability/lab_test.py
leases                    -       apart  Tests/Durability/lease_test.py
lossyfs                   -       apart  Tests/Durability/lossyfs_test.py
power-loss,power-loss-enc -       apart  Tests/Durability/power_loss_test.py
pools                     -       apart  Tests/Durability/pools_test.py
replacement               -       apart  Tests/Durability/replacement_test.py
group-snapshots           -       apart  Tests/Durability/snapshot_test.py
long-snapshots            -       apart  Tests/Durability/long_snapshot_test.py
sickness                  -       apart  Tests/Durability/sickness_test.py
slow-disks                -       apart  Tests/Durability/slow_disk_test.py
space                     -       apart  Tests/Durability/space_test.py
stalls                    -       apart  Tests/Durability/stall_test.py
sync-order                -       apart  Tests/Durability/sync_order_test.py
torture                   -       apart  Tests/Durability/torture_test.py
upgrades                  -       apart  Tests/Durability/upgrade_test.py
upgrade-check             -       apart  Tests/Durability/upgrade_check_test.py
index-conversion          -       apart  Tests/Durability/conversion_test.py
fhir-cases                -       apart  Tests/FHIR/cases_test.py
fhir-cli                  -       apart  Tests/FHIR/cli_test.py
fhir-clients              -       online Tests/FHIR/clients_test.py
fhir-documents            -       apart  Tests/FHIR/documents_test.py
fhir-export               -       apart  Tests/FHIR/export_test.py
fhir-views                -       apart  Tests/FHIR/views_test.py
fhir-http                 -       apart  Tests/FHIR/http_test.py
fhir-http2                -       apart  Tests/FHIR/http2_test.py
fhir-index-size           -       apart  Tests/FHIR/index_size_test.py
fhir-index-history        long    apart  Tests/FHIR/index_history_test.py
fhir-load                 -       apart  Tests/FHIR/load_test.py
fhir-migrate              -       apart  Tests/FHIR/migrate_test.py
fhir-migrate              -       apart  Tests/FHIR/whole_migration_test.py
fhir-operations           -       apart  Tests/FHIR/operations_test.py
fhir-safe-writes          -       apart  Tests/FHIR/safe_writes_test.py
questionnaires            -       apart  Tests/FHIR/questionnaire_test.py
fhir-upgrade              -       apart  Tests/FHIR/index_upgrade_test.py
fhir-reindex              -       apart  Tests/FHIR/reindex_test.py
safe-reads                -       apart  Tests/FHIR/safe_reads_test.py
fhir-hooks                -       apart  Tests/FHIR/subscriptions_test.py
fhir-rules                -       apart  Tests/Keyspaces/fhir_rules_test.py
keyspace-access           -       apart  Tests/Keyspaces/access_test.py
capacity                  -       apart  Tests/Keyspaces/capacity_test.py
fhir-bases                -       apart  Tests/Keyspaces/fhir_bases_test.py
healing                   -       apart  Tests/Keyspaces/healing_test.py
replica-count             -       apart  Tests/Keyspaces/replica_count_test.py
mirror                    -       apart  Tests/Keyspaces/mirror_test.py
doubts                    -       apart  Tests/Keyspaces/doubts_test.py
lock-queues               -       apart  Tests/Keyspaces/locks_test.py
outages                   -       apart  Tests/Keyspaces/outages_test.py
keyspaces                 -       apart  Tests/Keyspaces/placement_test.py
recreation                -       apart  Tests/Keyspaces/recreation_test.py
replica-restarts          -       apart  Tests/Keyspaces/restarts_test.py
scaling                   -       apart  Tests/Keyspaces/scaling_test.py
shards                    -       apart  Tests/Keyspaces/shards_test.py
held-snapshots            -       apart  Tests/Keyspaces/snapshots_test.py
real-time                 -       apart  Tests/Keyspaces/real_time_test.py
replica-space             -       apart  Tests/Keyspaces/space_test.py
move-zone-loss            -       apart  Tests/Keyspaces/zone_loss_test.py
alert-rules               -       apart  Tests/Monitoring/rules_test.py
alert-runbook             -       apart  Tests/Monitoring/runbook_test.py
monitoring                -       apart  Tests/Monitoring/scrape_test.py
requests                  -       apart  Tests/Monitoring/requests_test.py
eps                       -       apart  Tests/NHS/eps_test.py
eps-safety                -       apart  Tests/NHS/eps_safety_test.py
eps-defaults              -       apart  Tests/NHS/eps_defaults_test.py
eps-published             -       apart  Tests/NHS/eps_published_test.py
eps-supplier              -       apart  Tests/NHS/eps_supplier_test.py
eps-signatures            -       apart  Tests/NHS/signatures_test.py
eps-revocation            -       apart  Tests/NHS/revocation_test.py
nhs-retention             -       apart  Tests/NHS/retention_test.py
ods                       -       apart  Tests/NHS/ods_test.py
eps-views                 -       online Tests/NHS/eps_views_test.py
eps-access                -       apart  Tests/NHS/eps_access_test.py
eps-exceptions            -       apart  Tests/NHS/exceptions_test.py
eps-failover              -       apart  Tests/NHS/eps_failover_test.py
nhs-access                -       apart  Tests/NHS/access_test.py
nhs-failover              -       apart  Tests/NHS/failover_test.py
nrl                       -       apart  Tests/NHS/nrl_test.py
openapi                   -       apart  Tests/NHS/openapi_test.py
pds                       -       apart  Tests/NHS/pds_test.py
pds-events                -       apart  Tests/NHS/events_test.py
scr                       -       apart  Tests/NHS/scr_test.py
changed                   -       apart  Tests/Operations/changed_test.py
idle-groups               -       alone  Tests/Operations/idle_groups_test.py
maintenance               -       apart  Tests/Operations/maintenance_test.py
self-rebuild              -       apart  Tests/Operations/rebuild_test.py
package                   root    online Tests/Package/package_test.py
access                    -       apart  Tests/Security/access_test.py
audit                     -       apart  Tests/Security/audit_test.py
audit-groups              -       apart  Tests/Security/audit_groups_test.py
audit-defaults            -       apart  Tests/Security/audit_defaults_test.py
safe-defaults             -       apart  Tests/Security/defaults_test.py
encryption                -       apart  Tests/Security/encryption_test.py
etcd-auth                 -       apart  Tests/Security/etcd_clients_test.py
fhir-access               -       apart  Tests/Security/fhir_access_test.py
issuers                   -       apart  Tests/Security/issuers_test.py
signers                   -       apart  Tests/Security/signers_test.py
roles                     -       apart  Tests/Security/matrix_test.py
patient-record            -       apart  Tests/Security/patient_record_test.py
peers                     -       apart  Tests/Security/peers_test.py
network                   -       apart  Tests/Security/network_test.py
planted-bugs              build   alone  Tests/Simulation/planted_test.py
simulator,seeds           -       alone  Tests/Simulation/simulate_test.py
soak-model                -       apart  Tests/Soak/model_test.py
soak-crashes,soak-long    long    last   Tests/Soak/crashes_test.py
soak-faults,soak-long     long    last   Tests/Soak/lasting_faults_test.py
soak-seeds,soak-long      long    last   Tests/Soak/fresh_seeds_test.py
soak,soak-long            -       last   Tests/Soak/soak_test.py
"

# The unit test targets of the area `consensus`. The others are in `unit`.
CONSENSUS_TESTS='ConsensusTests|MultiRaftTests|SimulationTests'

# Prints the rows that the arguments of `Cluster/run test` select: areas by name, a unit test target, a file or
# FILE::TEST, all with --full, and by default those that wait for nothing.
select_areas() {
    local word words=()
    for word in "$@"; do
        if [[ "$word" =~ ^($CONSENSUS_TESTS)$ ]]; then
            word=consensus
        elif [[ "$word" =~ ^[A-Za-z]+Tests$ && -d "$(dirname "${BASH_SOURCE[0]}")/../Tests/$word" ]]; then
            word=unit
        fi
        words+=("$word")
    done
    awk -v words="${words[*]}" '
        BEGIN { count = split(words, word, " ") }
        NF {
            is_selected = count == 0 && $2 == "-"
            for (i = 1; i <= count; i++) {
                if (word[i] == "--full" || word[i] == $4 || index("," $1 ",", "," word[i] ",")) is_selected = 1
                if (index(word[i], $4 "::") == 1) print $1, $2, $3, word[i]
            }
            if (is_selected) print
        }' <<<"$AREAS"
}
