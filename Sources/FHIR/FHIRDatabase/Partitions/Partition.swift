import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import NIOCore
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// This member's replica of one partition, for one caller. A plain base is its own only partition.
package struct Partition: Sendable {
    package internal(set) var db: Database
    package let number: Int
    package let records: any RecordService
    package let caches: FHIRCaches
    /// The revisions at which its views read.
    var snapshot = PartitionSnapshot()
    /// For the indexer, which also works in a standby.
    var readsStandby: Bool = false

    /// The first partition also has the records that belong to no patient.
    package var isFirst: Bool { number == PartitionLayout.first }

    package var isWholeBase: Bool { db.hasWholeViews }

    /// Changes with each restore or move. nil before the first.
    package static func epoch(of reader: RecordReader) -> Bytes? {
        PartitionLayout.epoch(of: reader)
    }

    /// Starts a message about it. It is empty for a plain base.
    package var messagePrefix: String {
        isWholeBase ? "" : "Partition \(number): "
    }

    /// As `Database.withView`, with this replica as the view's reader.
    package func withView<Value: Sendable>(
        base: String = "", at revision: Revision? = nil, linearizable: Bool = true,
        for permissions: SMARTPermissions = .search, hints: ReadHints = ReadHints(),
        isOptimistic: Bool = false, isBrief: Bool = false,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        let options = ViewOptions(
            base: base, revision: revision, isLinearizable: linearizable, permissions: permissions,
            hints: hints, isBrief: isBrief, isOptimistic: isOptimistic)
        return try await ViewRunner(self).run(options, body).value
    }

    /// `RecordService.read` with the errors as failures of the request.
    ///
    /// - Parameter whileClosed: also reads a partition that follows the source of a move, and so may be behind.
    /// - Parameter isBrief: as in `ViewOptions`.
    @_semantics("optimize.sil.specialize.generic.never")
    package func withReader<Value: Sendable>(
        linearizable: Bool = true, whileClosed: Bool = false, isBrief: Bool = false,
        _ body: @escaping @Sendable (RecordReader) throws -> (Value, bytes: Int)
    ) async throws(FHIRFailure) -> Value {
        let slot = ResultSlot<Value>()
        try await read(
            linearizable: linearizable, whileClosed: whileClosed,
            on: isBrief ? FHIRContext.current?.values.loop : nil,
            discard: { slot.value = nil }
        ) { reader in
            let (value, bytes) = try body(reader)
            slot.value = value
            return bytes
        }
        return slot.take()
    }

    /// `withReader` for a body that keeps its own result, and returns the bytes that this holds.
    ///
    /// - Parameter loop: as for `RecordService.readBriefly`.
    func read(
        linearizable: Bool, whileClosed: Bool = false, on loop: (any EventLoop)?,
        discard: @Sendable () -> Void = {},
        _ body: @escaping @Sendable (RecordReader) throws -> Int
    ) async throws(FHIRFailure) {
        if let index = db.witnessedIndex { return try await read(since: index, body) }
        let mustServe =
            linearizable && !whileClosed && (!isWholeBase || db.settings.isCalled)
        // The indexer of each partition needs the first one's SearchParameters.
        let readsStandby: Bool = readsStandby || db.access.work == .definitions
        let attempt: BriefRead = { given throws(RecordReadFailure) in
            var reader: RecordReader = given
            reader.readsStandby = readsStandby
            if mustServe, reader.transfer.phase != .serving { throw .refused(.closed) }
            do {
                return (nil, try body(reader))
            } catch let failure as RecordReadFailure {
                throw failure
            } catch {
                return (error, 0)
            }
        }
        let failure: (any Error)?
        do {
            // An audit entry must name its patients even if the client has gone.
            failure = try await records.readBriefly(
                linearizable: linearizable, on: loop, isStoppable: db.access.work != .audit,
                discard: discard, attempt)
        } catch {
            // Only a linearizable read waits for a lock.
            guard case .refused(.locked) = error, !linearizable else { throw FHIRFailure(error) }
            return try await read(linearizable: true, on: nil, discard: discard, body)
        }
        if let failure { throw FHIRFailure(wrapping: failure) }
    }

    package func record(_ key: Bytes, at revision: Revision? = nil) async throws(FHIRFailure)
        -> Record?
    {
        do { return try await records.record(key, at: revision) } catch { throw FHIRFailure(error) }
    }

    /// The server's own records are sent with their empty terms. Each would otherwise cost a step of the indexer, and
    /// leave a tombstone in the range of unindexed records, which searches scan.
    package func execute(_ txn: TxnRequest) async throws(FHIRFailure) -> AppliedTxn {
        guard txn.termedPuts.contains(where: { ResourceKey($0.key) == nil }) else {
            return try await execute(part: .txn(txn))
        }
        return try await withTerms(txn, guards: [], filings: [:], execute(part:))
    }

    func execute(part: TransactionPart) async throws(FHIRFailure) -> AppliedTxn {
        if case .txn(let txn) = part {
            do { return try await records.execute(txn) } catch { throw FHIRFailure(error) }
        }
        guard case .derived(let command) = part.body, let applied = try await submit(command)
        else { preconditionFailure("a transaction has another command's result") }
        return applied
    }

    /// Sends the transaction with the index terms of its puts.
    ///
    /// - Parameter filings: the resources that need not be parsed.
    func withTerms<Result>(
        _ txn: TxnRequest, guards given: [DerivedGuard], filings: [Bytes: Filing],
        _ submit: (TransactionPart) async throws(FHIRFailure) -> Result
    ) async throws(FHIRFailure) -> Result {
        if caches.awaitsIndex.load(ordering: .relaxed) { try await awaitFirstIndex() }
        var guards = given
        if !guards.isEmpty, !db.hasWholeViews {
            guards = try await withReader(linearizable: false) {
                let view = try caches.makeView(
                    $0, policy: .server(.indexing), at: nil, limits: db.limits.search,
                    zone: db.settings.zone, terms: db.serviceTerms)
                return (given.map(view.widened), 0)
            }
        }
        guard let definition = caches.definition else {
            guard guards.isEmpty else {
                throw FHIRFailure(.unavailable(reason: "the search index is being replaced"))
            }
            return try await submit(.txn(txn))
        }
        // A parameter may have been switched off since the criteria were evaluated.
        guards = guards.map(definition.unindexed.removed)
        if !guards.isEmpty, db.clusterLevel >= .six { guards = DerivedGuard.united(guards) }
        func send(_ terms: [DerivedTerms]) async throws(FHIRFailure) -> Result {
            try await submit(
                .indexed(txn, generation: definition.generation, terms: terms, guards: guards))
        }
        var terms: [DerivedTerms] = []
        for put in txn.termedPuts {
            let filing: Filing? = filings[put.key]
            let tree: JSONObject? =
                filing?.tree
                ?? ResourceKey(put.key).flatMap { _ in try? JSONParser.parse(put.value).object }
            terms.append(try definition.terms(ofWritten: tree, key: put.key, filing))
        }
        do {
            return try await send(terms)
        } catch  where error.kind == .oversized {
            // The resources may fit into a log entry without their terms. The indexer then adds those.
            return try await send([])
        }
    }

    /// A new group takes its first write with a complete, empty index. Writers would otherwise outrun the leader's first
    /// pass, and searches would be refused until they paused. A pass of more than one step is not awaited.
    private func awaitFirstIndex() async throws(FHIRFailure) {
        let deadline: ContinuousClock.Instant = .now + .seconds(10)
        while true {
            let status: RecordServiceStatus = records.status
            let waits: Bool = try await withReader(linearizable: false) { reader in
                let view = try caches.makeView(
                    reader, policy: .server(.indexing), at: nil, limits: db.limits.search,
                    zone: db.settings.zone, terms: db.serviceTerms)
                let limit: Int = Reindexing.recordsMax
                return (
                    try !view.isIndexed && reader.keys(in: .everything, limit: limit).count < limit,
                    0
                )
            }
            guard waits else { return caches.awaitsIndex.store(false, ordering: .relaxed) }
            guard .now < deadline, !Task.isCancelled else {
                throw FHIRFailure(
                    .unavailable(reason: "the leader has not created the search index yet"))
            }
            await records.wait(whileStatusIs: status, until: deadline)
        }
    }

    package func submit(_ command: DerivedCommand) async throws(FHIRFailure) -> AppliedTxn? {
        do { return try await records.submit(command) } catch { throw FHIRFailure(error) }
    }

    /// - Returns: the number of versions.
    func erase(_ key: Bytes) async throws(FHIRFailure) -> Int {
        guard try await withReader({ (try !$0.hasClosedCopy(), 0) }) else {
            throw FHIRFailure(
                .conflicting, .conflict,
                "Nothing was erased, because a mirror or a move has left a closed copy of this base, which would keep the record. "
                    + "Let the copy follow again with `spinectl mirror start`, or delete it and run "
                    + "`spinectl retention hold release \(RetentionHold.closedCopyName) --keyspace \(db.mount)`"
            )
        }
        do { return try await records.expunge(key) } catch {
            guard case .refused(.changeTooLarge) = error else { throw FHIRFailure(error) }
            throw FHIRFailure(
                .brokenRule, .tooCostly,
                "\(String(decoding: key, as: UTF8.self)) has too many versions to erase in one step; nothing was erased"
            )
        }
    }
}

extension TxnRequest {
    /// The puts that can be sent with terms, also those of nested transactions. A key has one list of terms, so a failure
    /// branch gives only the server's own records, whose list is empty.
    fileprivate var termedPuts: [PutRequest] {
        func puts(in operation: Operation) -> [PutRequest] {
            switch operation {
            case .put(let put): [put]
            case .txn(let nested): nested.termedPuts
            default: []
            }
        }
        return success.flatMap(puts) + failure.flatMap(puts).filter { ResourceKey($0.key) == nil }
    }
}
