import AccessModel
import BackupRepository
import ObjectStorage
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import StoreAPI
import Transfers
import WireProtocol

/// Restores through `spine.v1.Recovery`: into an empty cluster, or with a `RenamedSource` into one that is in use.
///
/// No keyspace serves before the cluster's own count and digest equal the source's, in it and in all that open with it. An
/// interrupted restore continues when it is run again. A refused one is rolled back in every keyspace.
/// Authentication is turned on after the keyspaces have proved to be empty and before the first row is sent.
package final class OnlineRestore {
    private static let howToContinue =
        "the restore is not finished: run this command again, or `spinectl backup abort-restore`"

    /// `run` narrows it to the groups that it fills.
    private(set) var source: any RestoreSource
    private let name: String
    var client: SpineClient
    let root: (administrator: Administrator, client: SpineClient)?
    let discardsInterrupted: Bool
    let first: KeyspaceSelection?
    let workspace: Workspace
    /// The created keyspaces of the source that the cluster does not have yet.
    private var absent: Set<KeyspaceID> = []
    private var shardMaps: [ShardMap] = []
    private let shared: SharedRestore?
    /// A restore that is complete already is no error.
    package var acceptsFinished = false
    /// The backup of an encrypted cluster may go into one without encryption.
    package var allowsUnencrypted = false
    /// A base may go into a running cluster that reads its dates in another time zone.
    package var allowsOtherTimeZone = false
    /// The users of tokens to lock before any keyspace opens.
    package var lockedSubjects: [String] = []
    /// A standby's own users of these names are locked, since it may have had them for as long as its primary.
    package var lockedUsers: [String] = []
    /// When the first of the `first` keyspaces opened.
    package private(set) var firstService: ContinuousClock.Instant?
    var id: String { shared?.id ?? source.id }
    let renamed: RenamedSource?
    /// It fills groups that an earlier restore has left out, in a cluster that is in use.
    private var isLate = false
    /// The groups to close and the settings to store, before the first row.
    private var setup: (closed: [KeyspaceID], settings: ClusterSettings?) = ([], nil)

    /// The `first` keyspaces. A service's base follows that of PDS, without which it cannot serve.
    var firstKeyspaces: [KeyspaceID] {
        var ordered: [KeyspaceID] = []
        for keyspace in first?.keyspaces ?? [] {
            for next in [source.settings?.registry(neededBy: [keyspace]) ?? keyspace, keyspace]
            where !ordered.contains(next) { ordered.append(next) }
        }
        return ordered
    }

    /// - Parameter name: of the source, for messages.
    /// - Parameter root: the new administrator, and an unused client with those credentials.
    /// - Parameter first: open one by one, each as soon as it is verified.
    /// - Parameter shared: `run` leaves the rows to the members' `loadShare`.
    package init(
        _ source: any RestoreSource, named name: String, client: SpineClient,
        root: (administrator: Administrator, client: SpineClient)? = nil, discardsInterrupted: Bool,
        first: KeyspaceSelection? = nil, shared: SharedRestore? = nil, workspace: Workspace
    ) {
        self.source = source
        renamed = source as? RenamedSource
        self.name = name
        self.client = client
        self.root = root
        self.discardsInterrupted = discardsInterrupted
        self.first = first
        self.shared = shared
        self.workspace = workspace
    }

    /// - Parameter timeout: to delete a discarded keyspace.
    /// - Returns: the state of each keyspace of the source; `none` for one that was not restored.
    package func run(timeout: Duration) async throws -> [RestoreState] {
        try first?.check(among: source.keyspaces.map(\.id.name))
        let isSecured = try await checkAuthentication()
        let all = source.keyspaces.map(\.id)
        let cluster = source.cluster == nil ? nil : try await InterruptedRestore(in: client)
        let late = try await lateGroups(in: cluster)
        let scope = try RestoreScope(
            source, only: late, dropsEncryption: try await dropsEncryption())
        (source, shardMaps, isLate) = (scope, scope.maps, late != nil)
        if let cluster, cluster.serves() {
            setup.closed = scope.closed.filter { group in
                !cluster.parts.contains { $0.keyspace == group.whole.name && !$0.isProvisional }
            }
        } else {
            try await scope.findServiceBases(workspace)
            setup = (scope.closed, scope.settings)
            scope.announce(to: workspace)
        }
        if let settings = isLate ? scope.settings : renamed?.originalSettings {
            try await compare(settings)
        }
        let states = try await fill(
            isSecured: isSecured, isInUse: cluster?.serves() == true, timeout: timeout)
        return all.map { id in
            scope.keyspaces.firstIndex { $0.id == id }.map { states[$0] } ?? RestoreState.none
        }
    }

    private func fill(isSecured: Bool, isInUse: Bool, timeout: Duration) async throws
        -> [RestoreState]
    {
        try await TargetLevel(of: client).admit(source)
        if let renamed {
            if renamed.wasUnderRecordPolicy, try await !client.enforcesRecordPolicy() {
                workspace.warn(
                    "the backup's cluster enforced the record policy, and this one does not (spinectl auth record-policy on)"
                )
            }
            try await prepare(for: renamed.target, within: timeout)
        } else {
            try await refuseSource()
            if !isLate { try await discardOtherRestores(within: timeout) }
        }
        if source.keyspaces.contains(where: \.id.isPlaced) {
            let listed = try await client.keyspaces()?.filter { !$0.deleting } ?? []
            let existing = listed + listed.flatMap(\.shards)
            if !isLate, let found = try await withOtherShards(listed).first {
                throw SpineError(
                    code: .refused,
                    message:
                        "keyspace \(found) exists with other shards than in the backup; delete it first; nothing was restored"
                )
            }
            for keyspace in source.keyspaces {
                guard let wanted = keyspace.replicas else { continue }
                let found = existing.first { $0.name == keyspace.id.name }?.replicasWanted
                if found == nil { absent.insert(keyspace.id) }
                if let found, found != wanted {
                    workspace.warn(
                        "keyspace \(keyspace.id) exists, and keeps its \(found) replicas; the backup has \(wanted)"
                    )
                }
            }
        }
        var states: [RestoreState] = []
        for keyspace in source.keyspaces {
            states.append(
                absent.contains(keyspace.id)
                    ? .none : try await client.restoreState(keyspace: keyspace.id.name))
        }
        let stages = firstKeyspaces.map { keyspace in
            source.keyspaces.indices.filter { source.keyspaces[$0].id.whole == keyspace }
        }
        guard let plan = OnlineRestorePlan(id: id, states: states.map(\.progress), first: stages)
        else {
            if acceptsFinished { return states }
            throw SpineError(
                code: .refused,
                message:
                    "this cluster was restored from \(name) already and is not empty; nothing was done"
            )
        }
        if !isLate, source.cluster != nil, source.keyspaces.allSatisfy(\.id.isPlaced),
            !states.contains(where: { $0.restoreID == id })
        {
            try await requireEmptyCluster(isInUse: isInUse)
        }
        if shared != nil {
            // The plan skips the check of a verified group, but a member has made that with its own digest.
            try await finish(
                zip(source.keyspaces, states).filter {
                    $1.restoreID == id && $1.progress.phase == .verified
                }.map(\.0))
        }
        let began = ContinuousClock.now
        let meter = RestoreMeter(
            zip(source.keyspaces, states).filter {
                $1.restoreID != id || $1.progress.phase == .loading
            }.map(\.0),
            workspace: workspace)
        func run(_ batch: [OnlineRestorePlan.Step]) async throws {
            let step = batch[0]
            do {
                try await perform(batch, &states, meter, isSecured: isSecured)
                if case .activate(let index) = step, stages.contains(where: { $0.last == index }) {
                    firstService = firstService ?? .now
                    workspace.note(
                        "keyspace \(source.keyspaces[index].id.whole) serves, after \(spoken((.now - began) / .seconds(1)))"
                    )
                }
            } catch {
                let code = error is BackupProblem ? .refused : (error as? SpineError)?.code
                let failure: OnlineRestorePlan.Failure =
                    code == .refused ? .refused : code == .outcomeUnknown ? .outcomeUnknown : .other
                if let renamed {
                    if failure == .refused, !absent.contains(source.keyspaces[0].id) {
                        await rollBack(renamed.target)
                    } else if failure != .refused {
                        // A write that is in flight when the keyspace is deleted has an unknown outcome.
                        let isGone =
                            absent.contains(source.keyspaces[0].id)
                            ? false : (try? await exists(renamed.target)) == false
                        workspace.note(isGone ? Self.deleted(renamed.target) : Self.howToContinue)
                    }
                } else if let aborted = plan.rollback(after: failure, of: step) {
                    await rollBack(aborted.map { source.keyspaces[$0].id }, of: id)
                    if !isLate, aborted.count == states.count {
                        await rollBack(setup.closed, of: RestoreProgress.notRestoredID)
                    }
                } else if case .activate(let index) = step, failure == .refused {
                    throw activationRefused(at: index, states, cause: error)
                } else {
                    workspace.note(Self.howToContinue)
                }
                throw error
            }
        }
        for batch in Self.batches(of: plan.steps) {
            try await run(batch)
        }
        return states
    }

    /// The cluster checks all its keyspaces only when a built-in one begins a restore, and this source has none.
    private func requireEmptyCluster(isInUse: Bool) async throws(SpineError) {
        let keyspace = KeyspaceID.default.name
        if try await client.restoreState(keyspace: keyspace).restoreID
            == RestoreProgress.notRestoredID
        {
            guard isInUse else { return }
            throw SpineError(
                code: .refused,
                message:
                    "this cluster is not empty, and no restore has left these keyspaces out; use --as; nothing was done"
            )
        }
        do {
            _ = try await client.beginRestore(
                keyspace: keyspace, restoreID: id, revision: UInt64(Revision.initial.rawValue),
                compactRevision: 0, keepsOtherRestore: true)
            _ = try await client.abortRestore(keyspace: keyspace, restoreID: id)
        } catch {
            if error.code != .refused { workspace.note(Self.howToContinue) }
            throw error
        }
    }

    /// A delayed abort or begin of an earlier run can undo a verified keyspace, which then refuses its activation.
    private func activationRefused(at index: Int, _ states: [RestoreState], cause: any Error)
        -> SpineError
    {
        let serving = zip(source.keyspaces, states)
            .filter { $1.restoreID == id && $1.progress.phase == .active }.map(\.0.id.name)
        let others =
            serving.isEmpty
            ? "" : ", while these serve the restored data: \(serving.joined(separator: ", "))"
        return SpineError(
            code: .refused,
            message: "the restore is not finished: keyspace \(source.keyspaces[index].id) refused "
                + "its activation (\(cause)); it may be open and empty\(others); keep clients "
                + "away, and run this command again")
    }

    /// Removes what interrupted restores of other backups have left where this one would not replace it.
    private func discardOtherRestores(within timeout: Duration) async throws {
        let interrupted = try await InterruptedRestore(in: client)
        var others = interrupted.unfinished.filter { $0.state.restoreID != id }
        if source.cluster == nil {
            // An etcd snapshot fills one keyspace, and leaves restores into the others alone.
            let names = Set(source.keyspaces.map(\.id.name))
            let ids = Set(others.filter { names.contains($0.name) }.map(\.state.restoreID))
            others.removeAll { !ids.contains($0.state.restoreID) }
        }
        guard let first = others.first else { return }
        guard discardsInterrupted || !first.state.isStandby else {
            throw SpineError(
                code: .refused,
                message:
                    "this cluster is a standby; use `spinectl standby promote` or `spinectl recover`; nothing was done"
            )
        }
        guard discardsInterrupted else {
            throw SpineError(
                code: .refused,
                message: "keyspace \(first.name) is in the middle of a restore of another recovery "
                    + "point (manifest sha256 \(first.state.restoreID)); finish that one, or give "
                    + "--discard-interrupted; nothing was done")
        }
        try interrupted.requireNoneServes(of: others)
        let wanted = Set(source.keyspaces.map(\.id.whole.name))
        let listed = try await client.keyspaces()?.filter { !$0.deleting } ?? []
        let unwanted = Set(others.map(\.keyspace)).subtracting(wanted)
        for keyspace in unwanted.sorted() + (try await withOtherShards(listed)) {
            try await interrupted.discard(
                keyspace, restoreID: first.state.restoreID, timeout: timeout, workspace: workspace)
        }
    }

    /// The names of the keyspaces that the source has too, but not with the same shards.
    private func withOtherShards(_ existing: [Spine_V1_KeyspaceState]) async throws -> [String] {
        var names: [String] = []
        for found in existing
        where source.keyspaces.contains(where: { $0.id.whole.name == found.name }) {
            let wanted = shardMaps.first { $0.keyspace.name == found.name }?.shards ?? []
            let shards = found.shards.isEmpty ? [] : try await client.shards(of: found.name).shards
            if shards.map(\.number) != wanted.map(\.number)
                || shards.map({ Bytes($0.firstKey) }) != wanted.map(\.keys.lower)
            {
                names.append(found.name)
            }
        }
        return names
    }

    /// - Returns: whether authentication is on. With a password, an interrupted restore then continues as root.
    func checkAuthentication() async throws -> Bool {
        guard try await client.isAuthenticationEnabled() == true else {
            guard root != nil || source.policy == nil else { throw Administrator.missing }
            return false
        }
        guard let root else { return true }
        do throws(SpineError) { _ = try await root.client.token() } catch {
            guard error.code == .refused else { throw error }
            throw Administrator.rejected
        }
        client = root.client
        return true
    }

    /// - Returns: the policy with the locks that this cluster can enforce. It warns of the others.
    private func addingLocks(to backup: Policy, isStored: Bool) async throws -> Policy {
        guard !lockedSubjects.isEmpty else { return backup }
        var (policy, open) = (backup, Set<String>())
        for name in lockedSubjects where !isStored || (try? policy.lock(subject: name)) == nil {
            open.insert(name)
        }
        for name in open.sorted() {
            workspace.warn(
                "\(name.debugDescription) is NOT locked, which needs authentication and fewer than \(Policy.lockedSubjectsMax) such locks; disable it at the identity provider before clients return"
            )
        }
        return policy
    }

    private func restorePolicy(isSecured: Bool) async throws {
        let isStored: Bool = isSecured ? !isLate && source.policy != nil : root != nil
        let policy: Policy = try await addingLocks(
            to: source.policy ?? Policy(), isStored: isStored)
        guard isStored else { return }
        if isSecured {
            try await client.restorePolicy(policy.encoded, rootPassword: nil)
            if source.id.hasPrefix(RestoreProgress.standbyPrefix) {
                try await client.lock(users: lockedUsers, workspace)
            }
        } else if let root {
            try await client.restorePolicy(
                policy.encoded, rootPassword: root.administrator.password)
            client = root.client
            workspace.note("authentication is on; continuing as root")
        }
    }

    /// The restored cluster has an identity of its own, so that nodes of the attacked one can never join it.
    func refuseSource() async throws {
        for case (_, .success(let node)) in await client.status()
        where node.clusterID == source.cluster?.rawValue {
            throw SpineError(
                code: .refused,
                message:
                    "\(name) was made from this very cluster (\(String(node.clusterID, radix: 16))); restore into a "
                    + "new one, started with another --initial-cluster-token or other addresses, "
                    + "or restore one keyspace here with --keyspace and --as")
        }
    }

    /// Neighbouring steps that send rows or finish form a batch.
    private static func batches(of steps: [OnlineRestorePlan.Step]) -> [[OnlineRestorePlan.Step]] {
        var batches: [[OnlineRestorePlan.Step]] = []
        for step in steps {
            switch (batches.last?.last, step) {
            case (.send?, .send), (.finish?, .finish):
                batches[batches.count - 1].append(step)
            default: batches.append([step])
            }
        }
        return batches
    }

    private func perform(
        _ batch: [OnlineRestorePlan.Step], _ states: inout [RestoreState], _ meter: RestoreMeter,
        isSecured: Bool
    ) async throws {
        switch batch[0] {
        case .begin(let index):
            try await begin(
                source.keyspaces[index],
                isLeftOut: states[index].restoreID == RestoreProgress.notRestoredID)
        case .restorePolicy:
            try await close(setup.closed)
            try await restorePolicy(isSecured: isSecured)
            if let settings = setup.settings { try await restore(settings) }
        case .send:
            let keyspaces: [RestoredKeyspace] = batch.compactMap {
                if case .send(let index) = $0 { source.keyspaces[index] } else { nil }
            }
            guard let shared else { return try await ingest(keyspaces, meter) }
            try await awaitMembers(shared, loading: keyspaces, meter)
        case .finish:
            try await finish(
                batch.compactMap {
                    if case .finish(let index) = $0 { source.keyspaces[index] } else { nil }
                })
        case .activate(let index):
            let keyspace = source.keyspaces[index]
            // With leases, the activation reads every record.
            states[index] = try await Self.patiently(
                keyspace, workspace, isPatient: !keyspace.metadata.leases.isEmpty
            ) {
                try await client.activateRestore(
                    keyspace: keyspace.id.name, restoreID: id, metadata: keyspace.metadata)
            }
        }
    }

    func finish(_ keyspaces: [RestoredKeyspace]) async throws {
        var checks = Prefetcher(keyspaces, countMax: Self.groupsMax) {
            [client, id, workspace] keyspace in
            try await Self.patiently(keyspace, workspace) {
                try await client.finishRestore(
                    keyspace: keyspace.id.name, restoreID: id, rowCount: keyspace.rowCount,
                    digest: keyspace.digest.bytes)
            }
        }
        while try await checks.next() != nil {}
    }

    func begin(_ keyspace: RestoredKeyspace, isLeftOut: Bool = false)
        async throws(SpineError)
    {
        // A built-in keyspace begins first, so a cluster that is not empty has refused by now.
        if absent.contains(keyspace.id), let replicas = keyspace.replicas {
            let map = shardMaps.first { $0.keyspace == keyspace.id.whole }
            _ = try await client.createKeyspace(
                keyspace.id.whole.name, replicas: UInt32(map?.replicas ?? replicas),
                allowsFewer: true,
                shardMap: map?.encoded ?? [],
                restoredFrom: renamed?.original.name ?? (isLate ? keyspace.id.whole.name : ""))
            absent.subtract(map?.groups ?? [keyspace.id])
            workspace.note("keyspace \(keyspace.id.whole) created")
        }
        let point = keyspace.point
        _ = try await client.beginRestore(
            keyspace: keyspace.id.name, restoreID: id, revision: UInt64(point.revision.rawValue),
            compactRevision: UInt64(point.compactRevision.rawValue),
            historyFloor: point.historyFloor.map { UInt64($0.rawValue) },
            skippedRevisions: point.skippedRevisions,
            keepsOtherRestore: !discardsInterrupted && !isLeftOut)
    }

    /// Repeats a step for which the cluster reads a whole keyspace, and responds to nothing meanwhile.
    static func patiently(
        _ keyspace: RestoredKeyspace, _ workspace: Workspace, isPatient: Bool = true,
        _ step: () async throws -> RestoreState
    ) async throws -> RestoreState {
        let deadline = ContinuousClock.now + .seconds(3600)
        while true {
            do {
                return try await step()
            } catch let error as SpineError
                where isPatient && error.code == .unavailable && .now < deadline
            {
                workspace.note("keyspace \(keyspace.id): waiting for the cluster's check: \(error)")
            }
            try await Task.sleep(for: .seconds(1))
        }
    }

    private func rollBack(_ keyspaces: [KeyspaceID], of id: String) async {
        for keyspace in keyspaces {
            do throws(SpineError) {
                _ = try await client.abortRestore(keyspace: keyspace.name, restoreID: id)
            } catch {
                workspace.note(
                    "failed to roll back keyspace \(keyspace): \(error); if it does not serve, run `spinectl backup abort-restore`"
                )
            }
        }
    }
}
