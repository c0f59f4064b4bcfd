import AccessModel
import AuditTrail
import Cryptography
import struct Foundation.Data
import Logging
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Both sides of `spine.v1.AuditReplica`: runs the audit log's calls here, or at a member that has the replica.
package final class AuditReplicas: StoreService {
    /// Looks a person up in a base that this member serves.
    package typealias PatientFinder =
        @Sendable (KeyspaceID, Spine_V1_FindPatientsRequest) async throws ->
        Spine_V1_FindPatientsResponse

    private static let pageBytes = 2 << 20
    private static let pageBlocks = 1_000

    /// Without access control.
    package let store: any Store
    private let connections: @Sendable (NodeID) -> RPCClient?
    private let finder = Mutex<PatientFinder?>(nil)
    private let logger: Logger
    private let recorder = Mutex<(@Sendable (AuditEntry) -> Void)?>(nil)
    let repairedRecords = Atomic(0)

    init(store: any Store, connections: @escaping @Sendable (NodeID) -> RPCClient?, logger: Logger)
    {
        (self.store, self.connections, self.logger) = (store, connections, logger)
    }

    func recordRepairs(with recorder: @escaping @Sendable (AuditEntry) -> Void) {
        self.recorder.withLock { $0 = recorder }
    }

    package func findPatients(with finder: @escaping PatientFinder) {
        self.finder.withLock { $0 = finder }
    }

    /// For the peer port only.
    package var methods: [String: RPCMethod] {
        [
            MethodPath.AuditReplica.append: method { try await self.appendHere($0) },
            MethodPath.AuditReplica.read: method { try await self.readHere($0) },
            MethodPath.AuditReplica.findPatients: method { try await self.findHere($0) },
        ]
    }

    private func method<Request: Message, Response: Message>(
        _ handle: @escaping @Sendable (Request) async throws -> Response
    ) -> RPCMethod {
        unary(Request.self) { request, call in
            Task {
                do { call.succeed(try await handle(request)) } catch {
                    call.fail(EtcdError(policy: error))
                }
            }
        }
    }

    /// Every method may be repeated.
    private func call<Request: Message, Response: Message>(
        _ path: String, _ request: Request, of keyspace: KeyspaceID,
        timeout: Duration = .seconds(5),
        here: (Request) async throws -> Response
    ) async throws -> Response {
        guard store.availability(of: keyspace)?.hasMajority != false else {
            throw EtcdError(14, "spine: \(keyspace) has no majority")
        }
        guard case .elsewhere(let nodes) = store.location(of: keyspace) else {
            return try await here(request)
        }
        let message = ByteBuffer(bytes: try request.serializedBytes() as Bytes)
        let outcome = await Failover.run(over: nodes.compactMap(connections)) {
            client throws(RPCClientError) in
            try await client.unary(path, message, timeout: timeout)
        } decide: {
            FailoverPolicy.transfer.step(after: MemberFailure($0))
        }
        switch outcome {
        case .served(let response): return try Response(serializedBytes: Array(buffer: response))
        case .failed(let error) where MemberFailure(error).cause == .noSpace:
            throw EtcdError.noSpace
        case .failed(let error): throw EtcdError(9, error.status.message, cause: error.status.cause)
        case .unserved(let errors):
            throw errors.last.map { EtcdError(14, $0.status.message, cause: $0.status.cause) }
                ?? KeyspaceRouter.notHere
        }
    }

    private func served(_ group: UInt32, _ member: UInt64) throws(EtcdError) -> AuditChain {
        guard group > 0 else { return .system }
        let chain = AuditChain(group: group, incarnation: 0, member: member)
        switch store.location(of: chain.keyspace) {
        case .here: return chain
        case .elsewhere, .unknown: throw KeyspaceRouter.notHere
        }
    }

    // MARK: Appending

    /// As `AuditRecords.append`, to this member's chain in the group.
    ///
    /// - Returns: nil if the chain has the block; otherwise its head, which is empty if it has none.
    func append(_ block: AuditBlock, to group: UInt32, after previous: Bytes) async throws -> Bytes?
    {
        let request = Spine_V1_AppendAuditRequest.with {
            ($0.group, $0.previous, $0.block) = (group, Data(previous), Data(block.encoded))
        }
        let response = try await call(
            MethodPath.AuditReplica.append, request, of: KeyspaceID(auditGroup: group),
            timeout: .seconds(2), here: appendHere)
        return response.stored ? nil : Bytes(response.head)
    }

    private func appendHere(_ request: Spine_V1_AppendAuditRequest) async throws
        -> Spine_V1_AppendAuditResponse
    {
        guard request.group > 0 else { throw EtcdError.malformed("name an audit group") }
        let block = try AuditBlock(decoding: Bytes(request.block))
        let chain = try served(request.group, block.checkpoint.member)
        // The alarm does not stop an audit group's writes, because a trim must write its floor.
        let health = store.health(.system)
        guard !health.groupsWithoutSpace.contains(chain.keyspace.group),
            !health.alarms.contains(where: { $0.kind == .noSpace && $0.stopsWrites })
        else {
            throw EtcdError.noSpace
        }
        guard
            let records = try await AuditRecords.append(
                block, to: chain, after: Bytes(request.previous), in: store)
        else { return .with { $0.stored = true } }
        try await repair(records)
        return .with { $0.head = Data(records.head?.encoded ?? []) }
    }

    /// Replaces the chain's damaged records, if it has any, and reports that.
    package func repair(_ records: AuditRecords) async throws(NodeError) {
        let (repairs, keyspace) = (records.repairs, records.chain.keyspace)
        guard !repairs.isEmpty else { return }
        let txn = TxnRequest(compares: repairs.map(\.isNeeded), success: repairs.map(\.operation))
        // Otherwise another member was first.
        guard try await store.write(txn, to: keyspace, .system) else { return }
        repairedRecords.wrappingAdd(repairs.count, ordering: .relaxed)
        let names: [String] = repairs.map { String(decoding: $0.key, as: UTF8.self) }
        logger.error(
            "repaired damaged records of the audit log; run spinectl audit verify",
            metadata: ["keyspace": "\(keyspace)", "records": "\(names.joined(separator: " "))"])
        var entry = AuditEntry(.result, actor: "", operation: "Audit/Repair", keyspace: keyspace)
        (entry.outcome, entry.keys) = ("ok", repairs.map { KeyRange.key($0.key) })
        recorder.withLock(\.self)?(entry)
    }

    /// If a replaced key has signed the head of a member's chain, appends an empty block with the current key. A thief
    /// of the old key then cannot extend the chain, even if its member never writes again.
    ///
    /// - Returns: false if there was no need.
    package func endReplacedKey(in records: AuditRecords) async throws -> Bool {
        guard records.chain != .system, let head = records.head,
            let key = try await ClusterKey.audit.read(.serializable, from: store)?.key(),
            key.succession.steps.contains(where: { $0.old.description == head.signer })
        else { return false }
        let block = try AuditBlock(
            entries: [], count: 0, after: head, cluster: head.cluster, member: records.chain.member,
            key: key)
        // If the member was first, the next call looks at its block.
        _ = try await AuditRecords.append(
            block, to: records.chain, after: head.encoded, in: store)
        return true
    }

    // MARK: Reading

    func read(_ request: Spine_V1_ReadAuditRequest) async throws -> Spine_V1_ReadAuditResponse {
        guard request.group <= KeyspaceID.auditGroupsMax else {
            throw EtcdError.malformed("there is no audit group \(request.group)")
        }
        var response = try await call(
            MethodPath.AuditReplica.read, request,
            of: request.group == 0 ? .system : KeyspaceID(auditGroup: request.group), here: readHere
        )
        // It is read last, so that it includes the signers of all the blocks.
        let key = try await ClusterKey.audit.read(.linearizable, from: store)
        response.succession = Data(try (key?.key().succession ?? KeySuccession()).encoded)
        return response
    }

    /// In the order of their numbers.
    package func groups(linearizable: Bool) async throws(NodeError) -> [AuditChain] {
        try await store.keyspaces(linearizable: linearizable, .system).get().placements.compactMap {
            guard !$0.isDeleted, let number = KeyspaceID.auditGroup(named: $0.name) else {
                return nil
            }
            return AuditChain(group: number, incarnation: $0.incarnation, member: 0)
        }.sorted()
    }

    private func readHere(_ request: Spine_V1_ReadAuditRequest) async throws
        -> Spine_V1_ReadAuditResponse
    {
        let chain = try served(request.group, request.member)
        if request.hasSelection { return try await search(chain.keyspace, request.selection) }
        if request.statusOnly, chain != .system {
            let all = try await AuditRecords.all(in: chain, .linearizable, from: store)
            return .with { $0.chains = all.map(Spine_V1_AuditChain.init) }
        }
        let page = try await AuditRecords.page(
            of: chain, .linearizable, after: request.afterSequence,
            through: request.throughSequence == 0 ? .max : request.throughSequence,
            blocksMax: request.statusOnly ? 0 : Self.pageBlocks, bytesMax: Self.pageBytes,
            from: store)
        let status = Spine_V1_AuditChain(page.records)
        var response = Spine_V1_ReadAuditResponse()
        (response.blocks, response.lastSequence) = (page.blocks.map { Data($0) }, page.lastSequence)
        (response.head, response.floor) = (status.head, status.floor)
        (response.copiedSequence, response.indexedFrom) = (
            status.copiedSequence, page.records.indexedFrom
        )
        guard request.statusOnly else { return response }
        response.restoredMicroseconds = await lastRestore()
        response.groups = try await groups(linearizable: false).map { group in
            .with { ($0.number, $0.incarnation) = (group.group, group.incarnation) }
        }
        return response
    }

    private func search(_ keyspace: KeyspaceID, _ wire: Spine_V1_AuditSelection) async throws
        -> Spine_V1_ReadAuditResponse
    {
        guard 1...AuditSelection.tokensMax ~= wire.tokens.count,
            wire.firstMinute <= wire.lastMinute,
            wire.tokens.allSatisfy({ $0.count == AuditIndex.tokenBytes })
        else {
            throw EtcdError.malformed(
                "a selection has 1 to \(AuditSelection.tokensMax) tokens of 8 bytes, and its minutes are in order"
            )
        }
        let selection = AuditSelection(
            tokens: wire.tokens.map { Bytes($0) }, minutes: wire.firstMinute...wire.lastMinute)
        let after = QueryPosition(
            alternative: wire.after.token, value: Bytes(wire.after.term), key: Bytes(wire.after.key)
        )
        let query = RecordQuery(
            clauses: [AuditIndex.clause(for: selection)], limit: Self.pageBlocks,
            after: wire.hasAfter ? after : nil)
        let result = try await store.scan(
            keyspace, for: HTTPRequestOrigin(peer: nil, requestID: nil)
        ) {
            reader throws(RecordReadFailure) in
            try reader.query(query, QueryLimits(bytesMax: Self.pageBytes))
        }.get()
        var response = Spine_V1_ReadAuditResponse()
        response.blocks = result.records.map { Data($0.value) }
        if let next = result.next {
            response.next = .with {
                ($0.token, $0.term, $0.key) = (next.alternative, Data(next.value), Data(next.key))
            }
        }
        return response
    }

    // MARK: Patients

    /// - Parameter allowed: the names of the bases that the caller may learn of; nil for all.
    package func findPatients(
        _ request: Spine_V1_FindPatientsRequest, startingIn home: KeyspaceID? = nil,
        among allowed: Set<String>? = nil
    ) async throws -> Spine_V1_FindPatientsResponse {
        // Every member has a copy of the directory.
        if !request.organisations.isEmpty, let finder = finder.withLock(\.self) {
            return try await finder(.fhir, request)
        }
        let created = try await store.keyspaces(linearizable: true, .system).get().placements
            .filter { !$0.isDeleted }.map(\.keyspace.whole).filter(\.isFHIR)
        let bases: [KeyspaceID] = Set([.fhir] + created).sorted().filter {
            ["", $0.name].contains(request.base) && allowed?.contains($0.name) != false
        }
        var lookup = PatientLookup(bases: bases) { [self] base, one in
            try await call(MethodPath.AuditReplica.findPatients, one, of: base, here: findHere)
        }
        return await lookup.run(request, startingIn: home)
    }

    private func findHere(_ request: Spine_V1_FindPatientsRequest) async throws
        -> Spine_V1_FindPatientsResponse
    {
        guard let base = KeyspaceID(name: request.base), let finder = finder.withLock(\.self) else {
            throw KeyspaceRouter.notHere
        }
        var found = try await finder(base, request)
        let placements = try await store.keyspaces(linearizable: false, .system).get().placements
        found.restoredMicroseconds = await lastRestore(
            including: placements.map(\.keyspace).filter { $0.whole == base })
        return found
    }

    /// Of this member's replicas of the built-in keyspaces and `groups`; 0 if none was restored. A restore resumes the
    /// revisions at its time in microseconds.
    private func lastRestore(including groups: [KeyspaceID] = []) async -> UInt64 {
        var last = Revision.none
        for group in [.default, .fhir] + groups where store.location(of: group) == .here {
            let read = await store.value(.serializable, RequestContext.system.with(group)) {
                $0.wasLoaded ? Revision.none : $0.restoreMark
            }
            // A replica that is closed or being rebuilt must not make the audit log unreadable.
            if case .success(let mark) = read { last = max(last, mark) }
        }
        return UInt64(last.rawValue)
    }
}

extension Spine_V1_AuditChain {
    fileprivate init(_ records: AuditRecords) {
        self.init()
        (member, copiedSequence) = (records.chain.member, records.marks[.copied]?.sequence ?? 0)
        (head, floor) = (Data(records.head?.encoded ?? []), Data(records.floor?.encoded ?? []))
    }
}
