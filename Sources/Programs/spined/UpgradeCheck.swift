import AccessModel
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// Refuses this release's first start on an earlier release's data, if the member would then turn away callers or
/// prescriptions that it served before (docs/operations/upgrades.md).
struct UpgradeCheck {
    let safety: SafetyOptions
    let listeners: [HostPort]
    let fhirListeners: [HostPort]
    let verifiesClients: Bool
    let hasIssuer: Bool
    /// The flag, which an earlier release may have preferred to the stored setting.
    let epsBase: String?

    private static let enablingAuthentication: String =
        "give the clients credentials (docs/security.md), and run `spinectl user create root`, "
        + "`spinectl user grant-role root root` and `spinectl auth enable`"

    /// The listeners whose callers from other hosts only the cluster's users can authenticate.
    private var exposed: [HostPort] {
        // An issuer protects only the FHIR port, and its applications' certificates admit them to no other.
        guard !safety.insecure, hasIssuer || !verifiesClients else { return [] }
        return (listeners + (hasIssuer ? [] : fhirListeners)).filter { !$0.isLocal }
    }

    /// Blocks, and leaves the directory as it was.
    func run(_ configuration: NodeConfiguration) throws(ConfigurationError) {
        let lacksKey: Bool = configuration.refusesEncryptedCluster
        guard !exposed.isEmpty || !safety.sandbox || lacksKey,
            let directory = try EarlierDirectory(configuration)
        else { return }
        let refusal: String =
            "--data-dir \(configuration.dataDirectory) is from an earlier release, and was not changed."
        let steps: [String]
        do { steps = try missingSteps(in: directory, lacksKey: lacksKey) } catch {
            throw ConfigurationError(
                "\(refusal) It cannot be checked for this release: \(error). Start the earlier "
                    + "release on it, and upgrade once `spinectl doctor` finds the member healthy")
        }
        guard !steps.isEmpty else { return }
        throw ConfigurationError(
            "\(refusal) With this release, the member would stop serving:\n"
                + steps.map { "- \($0).\n" }.joined()
                + "A stopped member does not learn of a spinectl command, so start the earlier "
                + "release here again, run the commands, and then repeat the upgrade")
    }

    private func missingSteps(in directory: EarlierDirectory, lacksKey: Bool) throws -> [String] {
        let (isAuthenticated, settings, maps): (Bool, ClusterSettings, [ShardMap]) =
            try directory.read([.system]) { node, readers in
                (
                    try node.policy(in: readers[0]).map { try Policy(decoding: $0).isEnabled }
                        ?? false,
                    try ClusterSettings(reading: readers[0]), try node.shardMaps(in: readers[0])
                )
            }
        var steps: [String] = []
        if !isAuthenticated, let url = exposed.first {
            steps.append(
                "Authentication is off, so callers from other hosts would be refused at \(url). "
                    + (directory.level < .two
                        ? "Cluster level 1 has no users: upgrade with --insecure, then \(Self.enablingAuthentication), and remove the flag"
                        : "Either \(Self.enablingAuthentication); or start spined with --insecure"))
        }
        if lacksKey, settings.isEncrypted {
            steps.append(
                "The cluster is encrypted at rest, and this member is not. Start spined with "
                    + "--encryption-key-file, or with --allow-unencrypted")
        }
        // Earlier releases ignored the issuer while authentication was off.
        let beginsTokens: Bool = hasIssuer && !isAuthenticated
        let lacksAuthorities: Bool = settings[.epsAuthorities].isEmpty
        let bases: Set<KeyspaceID> = Set(
            [epsBase, settings[.epsBase]].compactMap { $0.flatMap { KeyspaceID(name: $0) } })
        guard !safety.sandbox, beginsTokens || lacksAuthorities,
            let base = try bases.first(where: { base in
                try mayHavePrescriptions(base, maps.first { $0.keyspace == base }, in: directory)
            })
        else { return steps }
        if beginsTokens {
            steps.append(
                "Prescribers and pharmacies would need a valid token, which nobody has checked "
                    + "while authentication was off. Either \(Self.enablingAuthentication); or "
                    + "remove --fhir-jwks and --fhir-issuers-file until they all have one")
        }
        if lacksAuthorities {
            let command: String = "`spinectl settings set eps-authorities AUTHORITIES.pem`"
            steps.append(
                "EPS's base \(base) is in use, and no prescription is accepted or released "
                    + "without signing authorities (docs/operations/signatures.md). "
                    + (directory.level < .four
                        ? "Cluster level \(directory.level) cannot store them. Either finish an upgrade to release 0.5.0 first, and run \(command) there; "
                            + "or pause prescribing: start every member with --sandbox --listen-fhir-urls '', run that command, and remove both flags"
                        : "Run \(command); or, for invented data only, start spined with --sandbox")
            )
        }
        return steps
    }

    /// Any member runs EPS's rules for a partitioned base, so a partition that is elsewhere counts. A plain base's
    /// requests are forwarded to the members that hold it, and they check it.
    private func mayHavePrescriptions(
        _ base: KeyspaceID, _ partitions: ShardMap?, in directory: EarlierDirectory
    ) throws -> Bool {
        let groups: [KeyspaceID] = partitions?.groups ?? [base]
        return try directory.read(groups) { _, readers in
            if partitions != nil, readers.count < groups.count { return true }
            return try readers.contains { reader in
                guard !reader.restoreProgress.isClosed else { return false }
                do throws(RecordReadFailure) {
                    return try !reader.keys(in: .prefix(Bytes("Task/eps-".utf8)), limit: 1).isEmpty
                } catch {
                    // A transaction in doubt is writing one.
                    if case .refused = error { return true }
                    throw error
                }
            }
        }
    }
}
