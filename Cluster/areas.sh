# shellcheck shell=bash
# The areas of `Cluster/run test`. Sourced by run and test.sh.
#
# Columns: the name, and other names after commas; what makes it wait for --full (root, a browser, another build, only long tests), or
# `-`; the stage; the pytest file.
# Stages `apart` and `online` run a few at a time, because tests mostly wait for their servers. Each `apart` area has
# a network of its own; `online` ones download something. Stage `last` follows with half as many at a time, because a
# busy machine starves its backups. Stage `paired` also gets the newest release's server. Stage `alone` needs every
# core, and ends the run. The longest areas come first, so that the lanes end together. Tests/Process/lanes.py runs them.
AREAS="
lint                      -       lint
unit                      -       unit
consensus                 -       alone
kubernetes                root    apart  Tests/Process/Deployment/rehearsal_test.py
helm-upgrades             root    apart  Tests/Process/Deployment/upgrades_test.py
stored-data               -       apart  Tests/Process/Compatibility/stored_data_test.py
demo,drill                -       apart  Tests/Process/Operations/demo_test.py
first-level               -       apart  Tests/Process/Durability/first_level_test.py
secure-restore            -       apart  Tests/Process/Security/restore_test.py
tutorial                  -       apart  Tests/Process/Docs/tutorial_test.py
fhir-partitions           -       apart  Tests/Process/Keyspaces/partitions_test.py
fhir-transactions         -       apart  Tests/Process/Keyspaces/fhir_transactions_test.py
archive                   -       apart  Tests/Process/Recovery/archive_test.py
live-restore              -       apart  Tests/Process/Recovery/live_restore_test.py
restore-ingestion         -       apart  Tests/Process/Recovery/ingestion_test.py
restore-early             -       apart  Tests/Process/Recovery/early_test.py
backup-index              -       apart  Tests/Process/Recovery/index_test.py
backup-coordination       -       apart  Tests/Process/Recovery/coordination_test.py
differential-points       -       apart  Tests/Process/Recovery/increments_test.py
damage                    -       apart  Tests/Process/Recovery/damage_test.py
revert                    -       apart  Tests/Process/Recovery/revert_test.py
late-writes               -       apart  Tests/Process/Recovery/late_writes_test.py
purge                     -       apart  Tests/Process/Durability/purge_test.py
clear-text                -       apart  Tests/Process/Security/clear_text_test.py
replay                    -       apart  Tests/Process/Recovery/replay_test.py
holds                     -       apart  Tests/Process/Recovery/holds_test.py
restored-settings         -       apart  Tests/Process/Recovery/settings_test.py
backup-health             -       apart  Tests/Process/Recovery/health_test.py
restore-kills             -       apart  Tests/Process/Recovery/interrupted_test.py
keyspace-backups          -       apart  Tests/Process/Recovery/keyspaces_test.py
generated-attacks         -       apart  Tests/Process/Recovery/attacks_test.py
recovery-runbook          -       apart  Tests/Process/Recovery/runbook_test.py
document-backups          -       apart  Tests/Process/Recovery/documents_test.py
s3-faults                 -       apart  Tests/Process/Recovery/s3_faults_test.py
s3                        -       apart  Tests/Process/Recovery/s3_test.py
sealed                    -       apart  Tests/Process/Recovery/sealed_test.py
shard-backups             -       apart  Tests/Process/Recovery/shards_test.py
bench-national,bench-spine -       apart  Tests/Process/Clients/bench_national_test.py
bench-publish             -       apart  Tests/Process/Clients/bench_publish_test.py
bench-size                -       apart  Tests/Process/Clients/bench_size_test.py
bench-scale               -       apart  Tests/Process/Clients/bench_scale_test.py
bench-population          -       apart  Tests/Process/Clients/bench_population_test.py
benchmarks                -       apart  Tests/Process/Clients/bench_test.py
builds                    -       apart  Tests/Process/Clients/build_test.py
client                    -       apart  Tests/Process/Clients/client_test.py
config-file               -       apart  Tests/Process/Clients/config_file_test.py
contexts                  -       apart  Tests/Process/Clients/contexts_test.py
fhir-port                 -       apart  Tests/Process/Clients/fhir_port_test.py
closed-output             -       apart  Tests/Process/Clients/closed_output_test.py
dns                       -       apart  Tests/Process/Clients/dns_test.py
doctor                    -       apart  Tests/Process/Clients/doctor_test.py
etcd-snapshot             -       online Tests/Process/Clients/etcd_snapshot_test.py
etcdctl                   -       apart  Tests/Process/Clients/etcdctl_test.py
example                   build   online Tests/Process/Clients/example_test.py
fhir-client               -       apart  Tests/Process/Clients/fhir_client_test.py
fhir-client-services      -       apart  Tests/Process/Clients/fhir_client_services_test.py
fhir-keys                 -       apart  Tests/Process/Clients/fhir_keys_test.py
flags                     -       apart  Tests/Process/Clients/flags_test.py
gateway                   -       apart  Tests/Process/Clients/gateway_test.py
grpc                      -       apart  Tests/Process/Clients/grpc_test.py
limits                    -       apart  Tests/Process/Clients/limits_test.py
listeners                 -       apart  Tests/Process/Clients/listeners_test.py
members                   -       apart  Tests/Process/Clients/member_test.py
messages                  -       apart  Tests/Process/Clients/messages_test.py
options                   -       apart  Tests/Process/Clients/options_test.py
pipeline                  -       apart  Tests/Process/Clients/pipeline_test.py
prescriptions             -       apart  Tests/Process/Clients/prescriptions_test.py
python-etcd3              -       apart  Tests/Process/Clients/python_etcd3_test.py
queries                   -       apart  Tests/Process/Clients/queries_test.py
records                   -       apart  Tests/Process/Clients/records_test.py
restore                   -       apart  Tests/Process/Clients/restore_test.py
retention                 -       apart  Tests/Process/Clients/retention_test.py
scripts                   -       apart  Tests/Process/Clients/scripts_test.py
service                   -       apart  Tests/Process/Clients/service_test.py
shutdown                  -       apart  Tests/Process/Clients/shutdown_test.py
spinectl                  -       apart  Tests/Process/Clients/spinectl_test.py
terms                     -       apart  Tests/Process/Clients/terms_test.py
tls-certificates          -       apart  Tests/Process/Clients/tls_certificate_test.py
tls-policy                -       apart  Tests/Process/Clients/tls_policy_test.py
tls                       -       apart  Tests/Process/Clients/tls_test.py
sample                    -       apart  Tests/Process/Clients/sample_test.py
up                        -       apart  Tests/Process/Clients/up_test.py
watches                   -       apart  Tests/Process/Clients/watch_test.py
command-lines             -       apart  Tests/Process/Compatibility/command_lines_test.py
parity                    build   paired Tests/Process/Parity/parity_test.py
release                   -       apart  Tests/Process/Package/release_test.py
swift-api                 -       apart  Tests/Process/Compatibility/swift_api_test.py
console                   browser apart  Tests/Process/Console/browser_test.py
console-routes            -       apart  Tests/Process/Console/routes_test.py
console-cluster           -       apart  Tests/Process/Console/cluster_test.py
load-balancer             -       apart  Tests/Process/Deployment/balancer_test.py
by-hand                   -       apart  Tests/Process/Deployment/by_hand_test.py
charts                    -       apart  Tests/Process/Deployment/charts_test.py
terraform                 -       online Tests/Process/Deployment/terraform_test.py
differential              -       online Tests/Process/Differential/differential_test.py
docs                      -       apart  Tests/Process/Docs/docs_test.py
clocks                    -       apart  Tests/Process/Durability/clock_test.py
cut-links                 -       apart  Tests/Process/Durability/cut_links_test.py
damaged-scans             -       apart  Tests/Process/Durability/damaged_scan_test.py
data-directory            -       apart  Tests/Process/Durability/data_directory_test.py
failures                  -       apart  Tests/Process/Durability/failures_test.py
integrity,integrity-enc   -       apart  Tests/Process/Durability/integrity_test.py
lab-history               -       apart  Tests/Process/Durability/lab_history_test.py
lab                       root    apart  Tests/Process/Durability/lab_test.py
leases                    -       apart  Tests/Process/Durability/lease_test.py
lossyfs                   -       apart  Tests/Process/Durability/lossyfs_test.py
power-loss,power-loss-enc -       apart  Tests/Process/Durability/power_loss_test.py
pools                     -       apart  Tests/Process/Durability/pools_test.py
replacement               -       apart  Tests/Process/Durability/replacement_test.py
group-snapshots           -       apart  Tests/Process/Durability/snapshot_test.py
long-snapshots            -       apart  Tests/Process/Durability/long_snapshot_test.py
sickness                  -       apart  Tests/Process/Durability/sickness_test.py
slow-disks                -       apart  Tests/Process/Durability/slow_disk_test.py
space                     -       apart  Tests/Process/Durability/space_test.py
stalls                    -       apart  Tests/Process/Durability/stall_test.py
sync-order                -       apart  Tests/Process/Durability/sync_order_test.py
torture                   -       apart  Tests/Process/Durability/torture_test.py
upgrades                  -       apart  Tests/Process/Durability/upgrade_test.py
upgrade-check             -       apart  Tests/Process/Durability/upgrade_check_test.py
index-conversion          -       apart  Tests/Process/Durability/conversion_test.py
fhir-cases                -       apart  Tests/Process/FHIR/cases_test.py
fhir-cli                  -       apart  Tests/Process/FHIR/cli_test.py
fhir-clients              -       online Tests/Process/FHIR/clients_test.py
fhir-documents            -       apart  Tests/Process/FHIR/documents_test.py
fhir-export               -       apart  Tests/Process/FHIR/export_test.py
fhir-views                -       apart  Tests/Process/FHIR/views_test.py
fhir-http                 -       apart  Tests/Process/FHIR/http_test.py
fhir-http2                -       apart  Tests/Process/FHIR/http2_test.py
fhir-index-size           -       apart  Tests/Process/FHIR/index_size_test.py
fhir-index-history        long    apart  Tests/Process/FHIR/index_history_test.py
fhir-load                 -       apart  Tests/Process/FHIR/load_test.py
fhir-migrate              -       apart  Tests/Process/FHIR/migrate_test.py
fhir-migrate              -       apart  Tests/Process/FHIR/whole_migration_test.py
fhir-operations           -       apart  Tests/Process/FHIR/operations_test.py
fhir-safe-writes          -       apart  Tests/Process/FHIR/safe_writes_test.py
questionnaires            -       apart  Tests/Process/FHIR/questionnaire_test.py
fhir-upgrade              -       apart  Tests/Process/FHIR/index_upgrade_test.py
fhir-reindex              -       apart  Tests/Process/FHIR/reindex_test.py
safe-reads                -       apart  Tests/Process/FHIR/safe_reads_test.py
fhir-hooks                -       apart  Tests/Process/FHIR/subscriptions_test.py
fhir-rules                -       apart  Tests/Process/Keyspaces/fhir_rules_test.py
keyspace-access           -       apart  Tests/Process/Keyspaces/access_test.py
capacity                  -       apart  Tests/Process/Keyspaces/capacity_test.py
fhir-bases                -       apart  Tests/Process/Keyspaces/fhir_bases_test.py
healing                   -       apart  Tests/Process/Keyspaces/healing_test.py
replica-count             -       apart  Tests/Process/Keyspaces/replica_count_test.py
mirror                    -       apart  Tests/Process/Keyspaces/mirror_test.py
doubts                    -       apart  Tests/Process/Keyspaces/doubts_test.py
lock-queues               -       apart  Tests/Process/Keyspaces/locks_test.py
outages                   -       apart  Tests/Process/Keyspaces/outages_test.py
keyspaces                 -       apart  Tests/Process/Keyspaces/placement_test.py
recreation                -       apart  Tests/Process/Keyspaces/recreation_test.py
replica-restarts          -       apart  Tests/Process/Keyspaces/restarts_test.py
scaling                   -       apart  Tests/Process/Keyspaces/scaling_test.py
shards                    -       apart  Tests/Process/Keyspaces/shards_test.py
held-snapshots            -       apart  Tests/Process/Keyspaces/snapshots_test.py
real-time                 -       apart  Tests/Process/Keyspaces/real_time_test.py
replica-space             -       apart  Tests/Process/Keyspaces/space_test.py
move-zone-loss            -       apart  Tests/Process/Keyspaces/zone_loss_test.py
alert-rules               -       apart  Tests/Process/Monitoring/rules_test.py
alert-runbook             -       apart  Tests/Process/Monitoring/runbook_test.py
monitoring                -       apart  Tests/Process/Monitoring/scrape_test.py
requests                  -       apart  Tests/Process/Monitoring/requests_test.py
eps                       -       apart  Tests/Process/NHS/eps_test.py
eps-safety                -       apart  Tests/Process/NHS/eps_safety_test.py
eps-defaults              -       apart  Tests/Process/NHS/eps_defaults_test.py
eps-published             -       apart  Tests/Process/NHS/eps_published_test.py
eps-supplier              -       apart  Tests/Process/NHS/eps_supplier_test.py
eps-signatures            -       apart  Tests/Process/NHS/signatures_test.py
eps-revocation            -       apart  Tests/Process/NHS/revocation_test.py
nhs-retention             -       apart  Tests/Process/NHS/retention_test.py
ods                       -       apart  Tests/Process/NHS/ods_test.py
eps-views                 -       online Tests/Process/NHS/eps_views_test.py
eps-access                -       apart  Tests/Process/NHS/eps_access_test.py
eps-exceptions            -       apart  Tests/Process/NHS/exceptions_test.py
eps-failover              -       apart  Tests/Process/NHS/eps_failover_test.py
nhs-access                -       apart  Tests/Process/NHS/access_test.py
nhs-failover              -       apart  Tests/Process/NHS/failover_test.py
nrl                       -       apart  Tests/Process/NHS/nrl_test.py
openapi                   -       apart  Tests/Process/NHS/openapi_test.py
pds                       -       apart  Tests/Process/NHS/pds_test.py
pds-events                -       apart  Tests/Process/NHS/events_test.py
scr                       -       apart  Tests/Process/NHS/scr_test.py
changed                   -       apart  Tests/Process/Operations/changed_test.py
idle-groups               -       alone  Tests/Process/Operations/idle_groups_test.py
maintenance               -       apart  Tests/Process/Operations/maintenance_test.py
self-rebuild              -       apart  Tests/Process/Operations/rebuild_test.py
package                   root    online Tests/Process/Package/package_test.py
access                    -       apart  Tests/Process/Security/access_test.py
audit                     -       apart  Tests/Process/Security/audit_test.py
audit-groups              -       apart  Tests/Process/Security/audit_groups_test.py
audit-defaults            -       apart  Tests/Process/Security/audit_defaults_test.py
safe-defaults             -       apart  Tests/Process/Security/defaults_test.py
encryption                -       apart  Tests/Process/Security/encryption_test.py
etcd-auth                 -       apart  Tests/Process/Security/etcd_clients_test.py
fhir-access               -       apart  Tests/Process/Security/fhir_access_test.py
issuers                   -       apart  Tests/Process/Security/issuers_test.py
signers                   -       apart  Tests/Process/Security/signers_test.py
roles                     -       apart  Tests/Process/Security/matrix_test.py
patient-record            -       apart  Tests/Process/Security/patient_record_test.py
peers                     -       apart  Tests/Process/Security/peers_test.py
network                   -       apart  Tests/Process/Security/network_test.py
planted-bugs              build   alone  Tests/Process/Simulation/planted_test.py
simulator,seeds           -       alone  Tests/Process/Simulation/simulate_test.py
soak-model                -       apart  Tests/Process/Soak/model_test.py
soak-crashes,soak-long    long    last   Tests/Process/Soak/crashes_test.py
soak-faults,soak-long     long    last   Tests/Process/Soak/lasting_faults_test.py
soak-seeds,soak-long      long    last   Tests/Process/Soak/fresh_seeds_test.py
soak,soak-long            -       last   Tests/Process/Soak/soak_test.py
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
        elif [[ "$word" =~ ^[A-Za-z]+Tests$ && -d "$(dirname "${BASH_SOURCE[0]}")/../Tests/Unit/$word" ]]; then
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
