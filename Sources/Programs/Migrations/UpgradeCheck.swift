import AccessModel
import Foundation
import Logging
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import WireProtocol

/// Refuses this release's first start on an earlier release's data, if the member would then turn away callers or
/// prescriptions that it served before (docs/operations/upgrades.md).
///
/// Each refusal has a step that needs only this release. Other members of a stopped cluster may have migrated already.
package struct UpgradeCheck {
    private let isInsecure: Bool
    private let isSandbox: Bool
    private let fhirListeners: [HostPort]
    private let verifiesClients: Bool
    private let hasIssuer: Bool
    /// The flag, which an earlier release may have preferred to the stored setting.
    private let epsBase: String?

    package init(
        isInsecure: Bool, isSandbox: Bool, fhirListeners: [HostPort], verifiesClients: Bool,
        hasIssuer: Bool, epsBase: String?
    ) {
        (self.isInsecure, self.isSandbox, self.fhirListeners) = (
            isInsecure, isSandbox, fhirListeners
        )
        (self.verifiesClients, self.hasIssuer, self.epsBase) = (verifiesClients, hasIssuer, epsBase)
    }

    private static let namingAuthorities: String =
        "`spinectl settings set eps-signatures-from TIME` with the present time, so that open unsigned "
        + "orders are still released, and `spinectl settings set eps-authorities AUTHORITIES.pem`"

    /// Blocks, and leaves the directory as it was.
    func run(_ directory: StoppedDirectory, _ configuration: NodeConfiguration, logger: Logger)
        throws(ConfigurationError)
    {
        guard let level = directory.level,
            exposedListener(configuration) != nil || !isSandbox
                || configuration.refusesEncryptedCluster
        else { return }
        let refusal: String =
            "--data-dir \(directory.path) is from an earlier release, and was not changed."
        let steps: [String]
        do { steps = try missingSteps(configuration, level: level, logger: logger) } catch {
            throw ConfigurationError(
                "\(refusal) It cannot be checked for this release: \(error). Start the other "
                    + "members, and replace this one (`spinectl member replace`). If it is the only "
                    + "member, restore a backup")
        }
        guard !steps.isEmpty else { return }
        throw ConfigurationError(
            "\(refusal) With this release, the member would stop serving:\n"
                + steps.map { "- \($0).\n" }.joined()
                + (level < .oldest
                    ? "Take the steps on every member, because an older cluster is upgraded with all of them stopped"
                    : "In a rolling upgrade, you can instead start release 0.5.0 here again, run the "
                        + "spinectl commands, and repeat the upgrade. A stopped member does not learn of them")
        )
    }

    /// A listener whose callers from other hosts only the cluster's users can authenticate.
    private func exposedListener(_ configuration: NodeConfiguration) -> HostPort? {
        // An issuer protects only the FHIR port, and its applications' certificates admit them to no other.
        guard !isInsecure, hasIssuer || !verifiesClients else { return nil }
        return (configuration.clientListeners + (hasIssuer ? [] : fhirListeners)).first {
            !$0.isLocal
        }
    }

    private func missingSteps(
        _ configuration: NodeConfiguration, level: ClusterLevel, logger: Logger
    )
        throws -> [String]
    {
        let (isAuthenticated, settings, maps): (Bool, ClusterSettings, [ShardMap]) =
            try read([.system], configuration) { node, readers in
                (
                    try node.policy(in: readers[0]).map { try Policy(decoding: $0).isEnabled }
                        ?? false,
                    try ClusterSettings(reading: readers[0]), try node.shardMaps(in: readers[0])
                )
            }
        var steps: [String] = []
        if !isAuthenticated, let url = exposedListener(configuration) {
            steps.append(
                "Authentication is off, so callers from other hosts would be refused at \(url). "
                    + "Start spined with --insecure. Remove the flag once the clients have credentials "
                    + "(docs/security.md), and you have run `spinectl user create root`, "
                    + "`spinectl user grant-role root root` and `spinectl auth enable`")
        }
        if configuration.refusesEncryptedCluster, settings.isEncrypted {
            steps.append(
                "The cluster is encrypted at rest, and this member is not. Start spined with "
                    + "--encryption-key-file, or with --allow-unencrypted")
        }
        // Earlier releases ignored the issuer while authentication was off.
        let beginsTokens: Bool = hasIssuer && !isAuthenticated
        let lacksAuthorities: Bool = settings[.epsAuthorities].isEmpty
        let bases: Set<KeyspaceID> = Set(
            [epsBase, settings[.epsBase]].compactMap { $0.flatMap { KeyspaceID(name: $0) } })
        guard !isSandbox, beginsTokens || lacksAuthorities,
            let base = try bases.first(where: { base in
                try mayHavePrescriptions(base, maps.first { $0.keyspace == base }, configuration)
            })
        else { return steps }
        if beginsTokens {
            steps.append(
                "Prescribers and pharmacies would need a valid token, which nobody has checked "
                    + "while authentication was off. Remove --fhir-jwks and --fhir-issuers-file until "
                    + "they all have one, and you have run `spinectl auth enable`")
        }
        guard lacksAuthorities else { return steps }
        let fault: String =
            "EPS's base \(base) is in use, and no prescription is accepted or released without "
            + "signing authorities (docs/operations/signatures.md). "
        // Release 0.3.0 stores no settings, so its operator could not have prepared this.
        guard level > ClusterLevel(3) else {
            logger.error("\(fault)Once the members have started, run \(Self.namingAuthorities)")
            return steps
        }
        return steps + [
            "\(fault)Start every member with --sandbox --listen-fhir-urls '', run "
                + "\(Self.namingAuthorities), and then remove both flags. Invented data needs only --sandbox"
        ]
    }

    /// Reads those of the keyspaces that this member holds, with the writes that are only in the log.
    private func read<Value>(
        _ keyspaces: [KeyspaceID], _ configuration: NodeConfiguration,
        _ body: (StoppedNode, [RecordReader]) throws -> Value
    ) throws -> Value {
        // Not in /tmp, which a container may lack, and where replayed records would leave the protected volume.
        let scratch: String = "\(configuration.dataDirectory)/upgrade-check"
        let node: StoppedNode = try StoppedNode(
            path: configuration.dataDirectory, scratch: scratch,
            encryption: configuration.encryption)
        let files: FileManager = .default
        if files.fileExists(atPath: scratch) { try files.removeItem(atPath: scratch) }
        try files.createDirectory(atPath: scratch, withIntermediateDirectories: false)
        let result: Result<Value, any Error> = Result {
            try body(node, node.readers(of: node.keyspaces().filter(keyspaces.contains)))
        }
        node.close()
        try withExtendedLifetime(node) { try files.removeItem(atPath: scratch) }
        return try result.get()
    }

    /// Any member runs EPS's rules for a partitioned base, so a partition that is elsewhere counts. A plain base's
    /// requests are forwarded to the members that hold it, and they check it.
    private func mayHavePrescriptions(
        _ base: KeyspaceID, _ partitions: ShardMap?, _ configuration: NodeConfiguration
    ) throws -> Bool {
        let groups: [KeyspaceID] = partitions?.groups ?? [base]
        return try read(groups, configuration) { _, readers in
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
