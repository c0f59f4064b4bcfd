import AccessModel
import Routing
import SwiftProtobuf
import Telemetry
import AccessControl
import BearerTokens
import FHIRDatabase
import FHIRSearch
import FHIRServer
import Primitives
import RPC
import RecordModel
import StoreAPI
import Synchronization
import WireProtocol

/// The FHIR bases of a cluster as one member sees them. For each base of which the member has a replica, it keeps the
/// caches and runs the background work (docs/reference/fhir-bases.md).
package final class FHIRBases: FHIRBaseDirectory {
    /// What the bases need of the node.
    package struct Member: Sendable {
        /// The created keyspaces, as far as the member knows them.
        var keyspaces: @Sendable () -> [KeyspaceID]
        /// Changes whenever the results of `keyspaces` or `replica` do.
        var revision: @Sendable () -> UInt64
        /// The member's serving replica of a created keyspace. An ID is never used twice.
        var replica: @Sendable (KeyspaceID) -> ReplicaID?
        var connection: @Sendable (NodeID) -> RPCClient?
        /// Whether a restore has left the keyspace out.
        package var isLeftOut: @Sendable (KeyspaceID) -> Bool = { _ in false }

        package init(
            keyspaces: @escaping @Sendable () -> [KeyspaceID],
            revision: @escaping @Sendable () -> UInt64,
            replica: @escaping @Sendable (KeyspaceID) -> ReplicaID?,
            connection: @escaping @Sendable (NodeID) -> RPCClient?
        ) {
            self.keyspaces = keyspaces
            self.revision = revision
            self.replica = replica
            self.connection = connection
        }
    }

    /// Indexes a base and delivers its notifications, until the task is cancelled. The records have no access control.
    package typealias Work = @Sendable (FHIRBase, any RecordService) async -> Void

    private final class Served: Sendable {
        /// nil for the built-in base.
        let replica: ReplicaID?
        let base: FHIRBase
        /// Without access control.
        let records: any RecordService
        let work: Task<Void, Never>

        init(
            replica: ReplicaID?, base: FHIRBase, records: any RecordService, work: Task<Void, Never>
        ) {
            (self.replica, self.base, self.records, self.work) = (replica, base, records, work)
        }
    }

    private static let interval: Duration = .milliseconds(200)
    /// Bounds the reads of group 0 that callers can cause before they are authenticated. Further ones wait, and then get 503.
    private let confirmations = AdmissionGate(capacity: 32, waitersMax: 256)

    private let store: any Store
    private let access: AccessController
    private let verifier: BearerVerifier?
    private let member: Member
    private let work: Work
    /// nil once `run` has ended.
    private let served = Mutex<[KeyspaceID: Served]?>([:])
    private let partitioned = Mutex<[KeyspaceID: FHIRBase]>([:])

    /// - Parameter store: without access control.
    package init(
        store: any Store, access: AccessController, verifier: BearerVerifier?, member: Member,
        work: @escaping Work
    ) {
        self.store = store
        self.access = access
        self.verifier = verifier
        self.member = member
        self.work = work
    }

    /// Of the bases that this member serves.
    package var caches: [FHIRCaches] { served.withLock { $0?.values.map(\.base.caches) ?? [] } }

    package var formerNames: [String: String?] {
        ([.fhir] + member.keyspaces().filter(\.isFHIR).map(\.whole)).reduce(into: [:]) {
            $0.updateValue(store.shards(of: $1)?.movedFrom?.name, forKey: $1.name)
        }
    }

    /// Starts and stops the background work as replicas come and go, until the task is cancelled.
    package func run() async {
        var changes = ChangeFollower(store.changes, atMostEvery: Self.interval)
        var scanned: (revision: UInt64, hasBuiltIn: Bool, wanted: Int)?
        var count: Int { served.withLock { $0?.count ?? 0 } }
        repeat {
            let (revision, hasBuiltIn) = (member.revision(), store.location(of: .fhir) == .here)
            // Fewer are served while a replica opens, and after `restart`.
            if let scanned, scanned == (revision, hasBuiltIn, count) {
                continue
            }
            let known = served.withLock { $0.map { Array($0.keys) } ?? [] }
            let wanted = Set([.fhir] + known + member.keyspaces().filter(\.isFHIR)).count {
                replica(of: $0) != nil || member.replica($0) != nil
            }
            scanned = (revision, hasBuiltIn, wanted)
            partitioned.withLock { bases in bases = bases.filter { store.shards(of: $0.key) != nil }
            }
            // Background work must learn of a changed map without a request.
            for keyspace in partitioned.withLock({ Array($0.keys) }) {
                _ = partitionedBase(keyspace)
            }
        } while await changes.next(isPending: scanned?.wanted != count)
        for ended in (served.withLock { $0.take() } ?? [:]).values { ended.work.cancel() }
    }

    /// Gives every base new caches and background work, after a change of the settings.
    package func restart() {
        served.withLock { served in
            for ended in (served ?? [:]).values { ended.work.cancel() }
            served?.removeAll()
        }
        store.changes.notify()
    }

    package func locate(_ name: String, confirming: Bool) async -> FHIRBaseLocation {
        guard let keyspace = KeyspaceID(name: name), keyspace.isFHIR else { return .unknown }
        var found: FHIRBaseLocation = location(of: keyspace)
        if case .here = found {} else { found = await locate(keyspace, confirming: confirming) }
        if case .unknown = found, member.isLeftOut(keyspace) {
            return .unavailable(reason: "the base \(name) was not restored")
        }
        // Partitions are read without `SecuredStore`, which makes this check for a plain base.
        if case .here(let base) = found, base.partitioned != nil, await !access.hasConfirmedPolicy()
        {
            return .unavailable(reason: "no quorum has confirmed the users and roles")
        }
        return found
    }

    package var systemRecords: (any RecordService)? {
        StoreRecordService(store: store, keyspace: .system)
    }

    package func lacksMajority(_ name: String) -> Bool {
        KeyspaceID(name: name).flatMap(store.availability)?.hasMajority == false
    }

    /// For a search of the audit log, which has been authorized.
    package func patients(
        in keyspace: KeyspaceID, matching request: Spine_V1_FindPatientsRequest,
        _ settings: FHIRServerSettings
    ) async throws(EtcdError) -> Spine_V1_FindPatientsResponse {
        if !request.organisations.isEmpty {
            return await names(of: request.organisations, settings.database)
        }
        guard case .here(let base) = location(of: keyspace) else {
            throw EtcdError(14, "this member no longer serves the base")
        }
        let person: AuditedPerson
        do {
            person = try await base.person(
                request.id.isEmpty ? .number(request.nhsNumber) : .id(request.id),
                withKeys: request.withRecords, settings.database)
        } catch {
            throw EtcdError(14, error.diagnostics)
        }
        var found = Spine_V1_FindPatientsResponse()
        found.followsMerges = true
        if request.id.isEmpty, person.isUnrelated {
            // See `marksUnrelatedBase`.
            found.patients = [.with { $0.base = base.name }]
            return found
        }
        let isUnheld: Bool = request.id.isEmpty && person.isUnheld
        found.patients = (isUnheld ? [] : person.ids.union(person.numbers)).map { id in
            var patient = Spine_V1_FoundPatient()
            (patient.base, patient.id) = (base.name, id)
            return patient
        }
        // Only the registry links numbers for all bases. A tenant's wrong merge must not bring in another person's entries.
        if !request.id.isEmpty
            || base.name == settings.database.registryBase ?? FHIRBase.builtInName
        {
            found.nhsNumbers = Array(person.numbers)
        }
        found.records = person.keys.map { "\(base.name)/\(String(decoding: $0, as: UTF8.self))" }
        found.failures = person.failure.map { [$0] } ?? []
        if person.isDisputed {
            found.warnings = [
                "Patients that may be different people have the NHS number, so it does not lead to all of them. Search for each by id"
            ]
        }
        return found
    }

    /// A database for calls to other bases. It serves no records of its own.
    package func caller(with given: DatabaseSettings) -> Database {
        var settings = given
        settings.bases = self
        let records = StoreRecordService(store: store, keyspace: .fhir) { false }
        return Database(records: records, settings: settings, for: .server(.service))
    }

    private func names(of codes: [String], _ settings: DatabaseSettings) async
        -> Spine_V1_FindPatientsResponse
    {
        var found = Spine_V1_FindPatientsResponse()
        let directory = await caller(with: settings).directoryForReport()
        for code in codes { found.organisationNames[code] = directory.name(of: code) }
        return found
    }

    private func locate(partition: KeyspaceID, of incarnation: UInt64, confirming: Bool) async
        -> PartitionedBase.Location
    {
        let gone = PartitionedBase.Location.unavailable(reason: "it has been moved or deleted")
        switch await locate(partition, confirming: confirming) {
        case .here:
            guard let own = served.withLock({ $0?[partition] }),
                own.base.partitioned?.incarnation == incarnation
            else { return gone }
            return .here(own.records, own.base.caches)
        case .elsewhere(let members):
            return .elsewhere(members.map(RemotePartition.connection(to:)))
        case .unknown: return gone
        case .unavailable(let reason): return .unavailable(reason: reason)
        }
    }

    private func locate(_ keyspace: KeyspaceID, confirming: Bool) async -> FHIRBaseLocation {
        switch location(of: keyspace) {
        case .here(let base): return .here(base)
        case .elsewhere(let members) where !confirming: return .elsewhere(members)
        case .elsewhere, .unknown, .unavailable: break
        }
        // This member may not have applied the keyspace's creation, or the last move, yet.
        var confirmed = FHIRBaseLocation.unavailable(reason: RecordServiceError.overloadReason)
        guard store.takesReads else { return confirmed }
        _ = await confirmations.withAdmission { confirmed = await confirm(keyspace) }
        return confirmed
    }

    private func confirm(_ keyspace: KeyspaceID) async -> FHIRBaseLocation {
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        let listed = await store.keyspaces(linearizable: true, context)
        if case .failure(.overloaded) = listed {
            return .unavailable(reason: RecordServiceError.overloadReason)
        }
        guard case .success(let report) = listed else {
            return .unavailable(reason: "no quorum has confirmed the list of keyspaces")
        }
        // A founding replica takes some syncs to open.
        if report.isServed(keyspace, by: store.member) {
            for _ in 0..<100 where store.location(of: keyspace) != .here {
                try? await Task.sleep(for: .milliseconds(10))
            }
        }
        return location(of: keyspace)
    }

    private func location(of keyspace: KeyspaceID) -> FHIRBaseLocation {
        switch store.location(of: keyspace) {
        case .here:
            (startedBase(of: keyspace) ?? replica(of: keyspace)).map { .here($0) }
                ?? .unavailable(reason: "this member no longer serves the base")
        case .elsewhere(let nodes): .elsewhere(nodes.compactMap(member.connection))
        case .unknown: partitionedBase(keyspace).map { .here($0) } ?? .unknown
        }
    }

    /// nil unless the keyspace is partitioned. A new keyspace with the same name gets new caches.
    private func partitionedBase(_ keyspace: KeyspaceID) -> FHIRBase? {
        guard let map = store.shards(of: keyspace) else { return nil }
        return partitioned.withLock { bases in
            defer { bases[keyspace]?.partitioned?.movedFrom.withLock { $0 = map.movedFrom?.name } }
            if let known = bases[keyspace], known.partitioned?.incarnation == map.incarnation {
                return known
            }
            var base = FHIRBase(
                name: keyspace.name,
                records: StoreRecordService(store: store, keyspace: keyspace) { false },
                gatekeeper: AccessGatekeeper(
                    access: access, verifier: verifier, keyspace: keyspace), caches: FHIRCaches())
            base.directory = self
            let groups = map.groups
            base.partitioned = PartitionedBase(
                partitions: groups.count, incarnation: map.incarnation
            ) { [store, member] in
                var author = RequestContext(
                    HTTPRequestOrigin(peer: nil, requestID: nil, trace: RequestTrace.current),
                    keyspace: keyspace)
                author.actor = FHIRCaller.current?.admission?.actor
                return KeyspaceGroups(
                    map, store: store, connections: member.connection, author: author)
            } locate: { [weak self] number, confirming in
                await self?.locate(
                    partition: groups[number - 1], of: map.incarnation, confirming: confirming)
                    ?? .unavailable(reason: "this node is stopping")
            } clockLag: { [store] in
                store.clockLag
            } lacksMajority: { [store] in
                store.availability(of: groups[$0 - 1])?.hasMajority == false
            }
            bases[keyspace] = base
            return base
        }
    }

    /// For a keyspace that is here. It returns nil unless the base has been started on the present replica.
    private func startedBase(of keyspace: KeyspaceID) -> FHIRBase? {
        let present: ReplicaID? = keyspace.isPlaced ? member.replica(keyspace) : nil
        guard let known = served.withLock({ $0?[keyspace] }), known.replica == present else {
            return nil
        }
        return known.base
    }

    /// nil if this member has no replica. A new replica, which may be of a new keyspace with the same name, gets new caches.
    private func replica(of keyspace: KeyspaceID) -> FHIRBase? {
        served.withLock { served in
            guard served != nil else { return nil }
            let replica = keyspace.isPlaced ? member.replica(keyspace) : nil
            let isHere =
                store.location(of: keyspace) == .here && (replica != nil || !keyspace.isPlaced)
            if isHere, let known = served?[keyspace], known.replica == replica {
                return known.base
            }
            served?.removeValue(forKey: keyspace)?.work.cancel()
            guard isHere, let started = start(keyspace, on: replica) else { return nil }
            served?[keyspace] = started
            return started.base
        }
    }

    private func start(_ keyspace: KeyspaceID, on replica: ReplicaID?) -> Served? {
        let isServed: @Sendable () -> Bool = { [member] in
            replica == nil || member.replica(keyspace) == replica
        }
        var base = FHIRBase(
            name: keyspace.whole.name,
            records: StoreRecordService(
                store: SecuredStore(access), publicStore: store, keyspace: keyspace,
                isServed: isServed),
            gatekeeper: AccessGatekeeper(
                access: access, verifier: verifier, keyspace: keyspace.whole),
            caches: FHIRCaches(hasIndexer: true))
        if keyspace.isShard {
            guard let whole = partitionedBase(keyspace.whole)?.partitioned else { return nil }
            base.partitioned = whole
            base.partition = keyspace.name.split(separator: ".").last.flatMap { Int($0) }
        }
        let direct = StoreRecordService(store: store, keyspace: keyspace, isServed: isServed)
        base.directRecords = direct
        base.directory = self
        // Detached, because a request may be the first to find the replica, and the work is not done for its caller.
        return Served(
            replica: replica, base: base, records: direct,
            work: Task.detached { [work, base] in await work(base, direct) }
        )
    }
}
