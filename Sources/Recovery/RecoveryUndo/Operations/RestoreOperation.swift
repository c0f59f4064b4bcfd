import AccessModel
import BackupRepository
import Cryptography
import NodeRuntime
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SpineClient
import StoreAPI
import WireProtocol

/// Restores a backup, with holds for the later writes: into a running cluster, or into data directories.
package struct RestoreOperation {
    package enum Backup {
        case repository(BackupReader)
        /// A clear-text point or an etcd snapshot, which holds one moment and no later writes.
        case opened(any RestoreSource)
    }

    package struct Result {
        package let source: any RestoreSource
        /// The moment that was restored, if the backup is a repository.
        package let time: UTCTime?
        /// One for each keyspace of `source`; none offline, or for a member's share.
        package let states: [RestoreState]
        /// Those that restored versions need, and that neither the bucket nor any backup has.
        package let lostDocuments: [DocumentUse]
    }

    var target: RestoreTarget
    private let name: String
    /// If false, `manifestSha256` chooses the moment.
    package var isTargetGiven = true
    /// The recovery point to start from; nil for the nearest.
    package var point: UInt64?
    /// A manifest that the chain must have.
    package var manifestSha256: String?
    /// The keyspaces to take from a repository; nil for all.
    package var selection: KeyspaceSelection?
    /// These open one by one, each as soon as it is verified.
    package var first: KeyspaceSelection?
    /// Restores the one selected keyspace under this name, into a cluster that is in use.
    package var newKeyspace: KeyspaceID?
    /// Turns authentication on.
    package var administrator: Administrator?
    /// Leaves the rows to the runs that have a `member`.
    package var isByMembers = false
    package var member: String?
    package var holding = HoldPolicy()
    /// False for a plan's exclusions, which have been looked up in the archive already.
    package var resolvesExclusions = true
    /// Unless this is nil, an online restore locks those of them that are users of tokens, and those that are locked at the
    /// archive's end. Every restore locks the other users.
    package var lockedActors: [String]?
    /// nil unless other steps of the command read the later transactions too.
    var reader: LaterReader?
    package var holdsUntil: UTCTime?
    package var allowsPartialTransactions = false
    package var discardsInterrupted = false
    /// A restore that is complete already is no error.
    package var acceptsFinished = false
    /// Unless this is empty, the restore is offline and does not use the cluster.
    package var dataDirectories: [String] = []
    package var encryption: EncryptionSettings?
    /// The backup of an encrypted cluster may be restored without encryption.
    package var allowsUnencrypted = false
    /// As in `OnlineRestore`.
    package var allowsOtherTimeZone = false
    /// The URL of the bucket to fill, in place of the backup's.
    package var documentBucket: String?
    /// A replay of documents follows, so the bucket must work even if the backup has none.
    var needsBucket = false
    /// The names of later keyspaces to create too; see `NewKeyspaces`.
    var newKeyspaces: [String] = []
    /// A cluster that is a standby is rolled forward. Otherwise it is refused.
    package var promotes: Bool = false

    /// - Parameter name: of the backup, for messages.
    package init(to target: RestoreTarget, named name: String) {
        (self.target, self.name) = (target, name)
    }

    package func run(from backup: Backup, on connection: any ClusterAccess, _ workspace: Workspace)
        async throws -> Result
    {
        if member != nil, let administrator { connection.logIn(with: administrator.credentials) }
        let documents = RestoredDocuments(workspace)
        let (read, time, shared, subjects) = try await open(backup, connection, documents)
        let located = try await documents.prepare(
            read, for: self, on: dataDirectories.isEmpty ? connection : nil)
        let source = try await renaming(located, connection)
        var (states, lost) = ([RestoreState](), [DocumentUse]())
        if documents.comeFirst { lost = try await documents.restore() }
        if dataDirectories.isEmpty {
            // An earlier run may have been interrupted between the records and the documents.
            var records = self
            if documents.exist, !documents.comeFirst { records.acceptsFinished = true }
            states = try await records.online(
                source, connection, shared, locking: subjects, workspace)
        } else {
            try await OfflineRestore(source, administrator: administrator, workspace: workspace)
                .run(
                    into: dataDirectories, encryption: encryption,
                    allowsUnencrypted: allowsUnencrypted)
        }
        if !documents.comeFirst {
            lost = try await documents.restore()
            if dataDirectories.isEmpty { try await documents.startCheck(on: connection) }
        }
        if member == nil { await (source as? RenamedSource)?.warnOfDetachedLinks(workspace) }
        return Result(source: source, time: time, states: states, lostDocuments: lost)
    }

    // Swift 6.3.1's optimiser crashes on `run` with the next functions inside it.
    @inline(never) private func renaming(
        _ source: any RestoreSource, _ connection: any ClusterAccess
    )
        async throws -> any RestoreSource
    {
        guard let name = newKeyspace else { return source }
        var voters: UInt32 = 0
        try await connection.run(keyspace: "default") { client in
            voters = try await client.keyspaces(named: "default")?.first?.replicasWanted ?? 0
        }
        return try RenamedSource(source, as: name, replicas: voters >= 3 ? 3 : 1)
    }

    @inline(never) private func online(
        _ source: any RestoreSource, _ connection: any ClusterAccess,
        _ shared: SharedRestore?, locking subjects: [String], _ workspace: Workspace
    ) async throws -> [RestoreState] {
        var states: [RestoreState] = []
        try await connection.run(keyspace: "default") { client in
            func restore(_ root: (administrator: Administrator, client: SpineClient)?) async throws
            {
                let restore = OnlineRestore(
                    source, named: name, client: client, root: root,
                    discardsInterrupted: discardsInterrupted, first: first, shared: shared,
                    workspace: workspace)
                (restore.acceptsFinished, restore.lockedSubjects) = (acceptsFinished, subjects)
                restore.lockedUsers = lockedActors?.filter { !Policy.isTokenSubject($0) } ?? []
                restore.allowsUnencrypted = allowsUnencrypted
                restore.allowsOtherTimeZone = allowsOtherTimeZone
                guard member == nil else { return try await restore.loadShare() }
                states = try await restore.run(timeout: .seconds(connection.timeout))
            }
            guard let administrator else { return try await restore(nil) }
            connection.logIn(with: administrator.credentials)
            try await connection.run(keyspace: "default") { try await restore((administrator, $0)) }
        }
        return states
    }

    @inline(never) private func open(
        _ backup: Backup, _ connection: any ClusterAccess, _ documents: RestoredDocuments
    ) async throws
        -> (any RestoreSource, UTCTime?, SharedRestore?, [String])
    {
        switch backup {
        case .opened(let source): (source, nil, nil, [])
        case .repository(let backups): try await read(backups, connection, documents)
        }
    }

    @inline(never) private func read(
        _ backups: BackupReader, _ connection: any ClusterAccess, _ documents: RestoredDocuments
    )
        async throws -> (any RestoreSource, UTCTime?, SharedRestore?, [String])
    {
        let (identities, workspace) = (backups.identities, backups.workspace)
        let chain = try await backups.chain(
            for: point == nil && manifestSha256 == nil ? target.period : nil)
        var chosen = target
        if let pinned = try manifestSha256.map({ try chain.entry(withSHA256: $0) }), !isTargetGiven
        {
            chosen = .manifest(pinned.sequence)
        }
        let focused = chain.focused(on: selection?.keyspaces)
        var plan = try await RestorePlan(
            chosen, in: focused, base: point, identities: identities)
        if newKeyspace != nil, case .latest = chosen {
            plan = try await RestorePlan(
                fixedTarget(of: plan, workspace), in: focused, base: point,
                identities: identities)
        }
        plan.allowsPartialTransactions = allowsPartialTransactions
        documents.origin = (plan, chain, identities)
        for entry in ([plan.point] + plan.segments).filter({ !$0.isAgreed }).prefix(3) {
            workspace.warn(
                "\(entry.key): no majority of replicas confirmed its state digest, and later writes may be missing"
            )
        }
        let holds = try await laterHolds(plan, chain, identities, connection, workspace)
        if promotes,
            let source = try await promoting(plan, chain, holds, backups, connection, documents)
        {
            let subjects: [String] = try await subjectsToLock(plan, backups)
            return (source, plan.time, nil, subjects)
        }
        let shared =
            isByMembers || member != nil
            ? try SharedRestore(
                plan, only: selection, holds: holds.map { ($0.fingerprint, $0.idSuffix) }) : nil
        var share: Set<String>?
        if let member, let shared {
            try first?.check(among: shared.groups)
            try await connection.run(keyspace: "default") {
                share = try await shared.share(of: member, $0)
            }
        }
        let source: any RestoreSource = try await addingNewKeyspaces(
            to: ChainSource(
                plan, in: chain, only: selection, share: share, identities: identities,
                workspace: workspace), plan, backups)
        let subjects: [String] = try await subjectsToLock(plan, backups)
        guard let holds else { return (source, plan.time, shared, subjects) }
        let held = try await SourceWithHolds(
            source, at: plan.time, holding: holds, groups: shared?.groups ?? [],
            workspace: workspace)
        return (held, plan.time, shared, subjects)
    }

    /// nil unless the cluster is a standby, or was promoted from one.
    @inline(never) private func promoting(
        _ given: RestorePlan, _ chain: Chain, _ holds: LaterHolds?, _ backups: BackupReader,
        _ connection: any ClusterAccess, _ documents: RestoredDocuments
    ) async throws -> (any RestoreSource)? {
        try await connection.run(keyspace: "default") { client in
            let (standby, workspace) = (
                try await Standby(client, backups.workspace), backups.workspace
            )
            guard standby.exists else { return nil }
            var plan: RestorePlan = given
            let contents: String = try SharedRestore(
                plan, only: nil, holds: holds.map { ($0.fingerprint, $0.idSuffix) }
            ).id
            documents.lacking = try await standby.beginPromotion(
                to: &plan, in: chain, contents: contents, needsRows: holds != nil,
                identities: backups.identities)
            var source: any RestoreSource = try await addingNewKeyspaces(
                to: ChainSource(
                    plan, in: chain, identities: backups.identities, workspace: workspace), given,
                backups)
            if let holds {
                source = try await SourceWithHolds(
                    source, at: plan.time, holding: holds, workspace: workspace)
            }
            return try await standby.finishPromotion(of: source, contents: contents)
        }
    }

    @inline(never) private func addingNewKeyspaces(
        to source: ChainSource, _ plan: RestorePlan, _ backups: BackupReader
    ) async throws -> any RestoreSource {
        guard !newKeyspaces.isEmpty else { return source }
        let groups: [RestoredKeyspace] = try await NewKeyspaces.groups(
            after: plan, in: try await backups.chain(for: Chain.Period(from: plan.time, to: nil)),
            identities: backups.identities, workspace: backups.workspace
        ) { newKeyspaces.contains($0) }
        return try NewKeyspaces(groups, besides: source)
    }

    @inline(never) private func subjectsToLock(
        _ plan: RestorePlan, _ backups: BackupReader
    ) async throws -> [String] {
        guard let lockedActors else { return [] }
        let chain: Chain = try await backups.chain(for: Chain.Period(from: plan.time, to: nil))
        let last: [String] = try await plan.lastLocks(
            in: chain, identities: backups.identities, workspace: backups.workspace)
        return lockedActors.filter(Policy.isTokenSubject) + last
    }

    /// The archive of a running cluster grows, so a second run needs a fixed target. Beside a stalled shard, a time
    /// would leave out the other shards' later writes.
    private func fixedTarget(of latest: RestorePlan, _ workspace: Workspace) -> RestoreTarget {
        let advice = "to continue after an interruption, replace --latest with"
        guard let manifest = latest.stalledManifest else {
            workspace.note("\(advice) --to-time \(latest.time)")
            return .time(latest.time)
        }
        workspace.note("\(advice) --manifest-sha256 \(manifest.sha256)")
        return .manifest(manifest.sequence)
    }

    /// nil if the restore places none.
    @inline(never) private func laterHolds(
        _ plan: RestorePlan, _ chain: Chain, _ identities: [AgeIdentity],
        _ connection: any ClusterAccess, _ workspace: Workspace
    ) async throws -> LaterHolds? {
        guard holding.areWanted(workspace) else { return nil }
        let reader = reader ?? LaterReader(identities: identities, workspace: workspace)
        var exclusions = holding.exclusions
        if resolvesExclusions {
            exclusions = try await exclusions.resolved(
                in: chain, reader: reader, workspace: workspace)
        }
        let later = try await reader.transactions(
            after: plan, in: chain, only: selection?.keyspaces)
        if member == nil {
            try await ImpactReport.announce(later, excluding: exclusions, workspace: workspace)
        }
        let holds = try await LaterHolds(
            later, excluding: exclusions, until: holdsUntil, workspace: workspace)
        guard !holds.isEmpty else { return nil }
        if holdsUntil == nil, !dataDirectories.isEmpty {
            workspace.note(
                "if the archive is still growing, give --holds-until \(holds.last) to every further run of this restore"
            )
        }
        guard dataDirectories.isEmpty else { return holds }
        try await connection.run(keyspace: "default") { client in
            // An interrupted run has turned authentication on.
            if let administrator, try await client.isAuthenticationEnabled() == true {
                connection.logIn(with: administrator.credentials)
                try await connection.run(keyspace: "default") { root in
                    do { _ = try await root.token() } catch let error as SpineError
                        where error.code == .refused
                    { throw Administrator.rejected }
                }
            }
        }
        guard let end = try await endOfBegunHolds(in: connection), end < holds.last else {
            return holds
        }
        let begun = try await LaterHolds(
            later, excluding: exclusions, until: end, workspace: workspace)
        workspace.warn(
            "this continues a restore that began earlier, so the writes after \(max(end, plan.time)) get NO hold or mark; replay them, or start again with --discard-interrupted"
        )
        return begun.isEmpty ? nil : begun
    }

    /// nil unless this run joins or resumes a restore, whose rows it must repeat.
    @inline(never) private func endOfBegunHolds(in connection: any ClusterAccess) async throws
        -> UTCTime?
    {
        guard holdsUntil == nil, !discardsInterrupted else { return nil }
        let target: KeyspaceID? = newKeyspace
        var ids: [String] = []
        try await connection.run(keyspace: "default") { client in
            ids = try await InterruptedRestore(in: client, only: target).unfinished.filter {
                target != nil || !$0.isProvisional
            }.map(\.state.restoreID)
        }
        return ids.compactMap(LaterHolds.end(inRestoreID:)).max()
    }
}
