import ArgumentParser
import NodeRuntime

extension OptionSection {
    /// In the order of the help.
    static func all(of command: any ParsableCommand.Type) -> [OptionSection] {
        let own: [OptionSection] = own(of: command)
        return (own.isEmpty ? [.common("")] : own) + shared
    }

    private static let shared: [OptionSection] = [
        OptionSection(
            "Exclusion", "exclude-actor exclude exclude-transaction exclude-entry exclude-file"),
        OptionSection("Trust", "manifest-sha256 checkpoint distrust trusted-before"),
        OptionSection(
            "Encryption",
            "encryption-key-file encryption-key-command encryption-key-timeout allow-unencrypted"),
        OptionSection(
            "Source connection",
            "from-cacert from-cert from-key from-credentials from-token-file"),
        OptionSection("Other", "scratch-dir output version help"),
    ]

    /// For the commands with too many options of their own for one section. The first section is `common`.
    static func own(of command: any ParsableCommand.Type) -> [OptionSection] {
        switch command {
        case is GetCommand.Type:
            [
                .common("prefix from-key limit keys-only count-only print-value-only"),
                OptionSection("Order", "order sort-by"),
                OptionSection("Consistency", "rev snapshot serializable"),
            ]
        case is FHIRMigrateCommand.Type:
            [
                .common("from state follow base"),
                OptionSection("Link", "source-alias external-base"),
                OptionSection("Conflict", "skip-refused overwrite notify"),
                OptionSection("Pace", "poll overlap batch-size page-size"),
            ]
        case is KeyspaceCommand.Create.Type:
            [
                .common("replicas partitions sharded"),
                OptionSection(
                    "Sharding",
                    "partition-segments partition-separator partition-bytes split-bytes split-at"),
            ]
        case is BackupCreateCommand.Type:
            [
                .common("recipient keep object-lock signing-key"),
                OptionSection("Lost quorum", "stale data-dir"),
            ]
        case is BackupRestoreCommand.Type:
            [
                .common("identity signer keyspace admin-password-file allow-unencrypted"),
                OptionSection("Point in time", "latest to-time to-revision point"),
                OptionSection(
                    "Online restore", "endpoints as first discard-interrupted allow-other-*"),
                OptionSection("Parallel online restore", "by-members member"),
                OptionSection("Offline restore", "data-dir encryption-key-*"),
                OptionSection("Recovery hold", "no-holds holds-until"),
                OptionSection("Special case", "allow-partial-transactions document-bucket"),
            ]
        case is BackupImpactCommand.Type:
            [
                .common("repository identity signer to-time exclude-actor out csv limit"),
                OptionSection("Restore", "to-revision latest point"),
                OptionSection("Revert", "from to actor keyspace prefix"),
                OptionSection("Transaction", "allow-partial-transactions whole-transactions"),
            ]
        case is BackupRevertCommand.Type:
            [
                .common("from to actor dry-run plan repository identity signer"),
                OptionSection("Scope", "keyspace prefix limit"),
                OptionSection(
                    "Special case",
                    "no-holds restored-cluster allow-partial-transactions whole-transactions"),
            ]
        case is BackupReplayCommand.Type:
            [.common("exclude-actor after until dry-run plan")]
        case is DrillRunCommand.Type:
            [
                .common("repository identity signer report-dir signing-key"),
                OptionSection("Restore", "to-time to-revision latest point first spined"),
                OptionSection("Objective", "rto rpo incident-time"),
            ]
        case is RecoverPlanCommand.Type:
            [.common("exclude-actor to-time repository identity signer")]
        case is AuditCommand.Search.Type:
            [
                .common("patient actor record since until limit"),
                OptionSection("Filter", "keyspace kind overrides emergency whole-log"),
                OptionSection("Report", "csv with-coverage unredacted directory"),
                OptionSection("Repository", "repository identity log signer"),
            ]
        case is ContextSetCommand.Type:
            [
                .common("endpoints keyspace cacert cert key credentials"),
                OptionSection("FHIR", "fhir-url token-file"),
                OptionSection("Backup", "repository identity signer"),
            ]
        default: []
        }
    }
}
