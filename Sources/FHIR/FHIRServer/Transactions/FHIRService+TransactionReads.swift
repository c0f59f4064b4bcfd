import FHIRDatabase
import JSON
import ResourceLimits

/// The responses to some reads of a transaction, by entry.
struct TransactionReads {
    var responses: [Int: JSONValue] = [:]
    var spending = EntrySpending()
    /// The memory of the responses.
    var charge: MemoryCharge? = MemoryCharge.part()
}

extension BundleEntry {
    /// False for a read that has a state of its own: a later page, the audit log, or a job that GET starts or reports on.
    /// Such a read runs exactly once.
    var sharesMoment: Bool {
        let operation: FHIROperation? = request.route.operation
        return operation?.changesState != true && operation?.name != "log"
            && !request.parameters.contains { $0.name == "_page" }
    }
}

extension FHIRService {
    /// The partitions that a transaction's write must take along for its reads.
    func rehearse(_ entries: [BundleEntry]) async -> ReadNeeds {
        await MemoryCharge.scoped { await db.rehearse { _ = await read(entries, from: $0) } }
    }

    /// Reads at one moment, which is that of the write if there is one.
    ///
    /// The write stays applied, so a failure here is the response of each read, and not of the transaction.
    func readTogether(_ entries: [BundleEntry], after write: AppliedTxn?, rehearsed: ReadNeeds?)
        async -> TransactionReads
    {
        guard entries.count > (write == nil ? 1 : 0) else { return await read(entries, from: db) }
        do throws(FHIRFailure) {
            return try await db.readTogether(after: write, rehearsed: rehearsed) {
                await read(entries, from: $0)
            }
        } catch {
            var failed = TransactionReads()
            for entry in entries {
                audit?.noteFailure(error, ofEntry: entry.request)
                failed.responses[entry.index] = BundleEntry.response(error.at(entry: entry.index))
            }
            return failed
        }
    }

    /// One after another, until the responses have taken too much.
    func read(
        _ entries: [BundleEntry], from source: Database,
        adding earlier: TransactionReads = TransactionReads()
    ) async -> TransactionReads {
        var (service, reads): (FHIRService, TransactionReads) = (self, earlier)
        service.db = source
        for entry in entries {
            let done: EntryResult =
                if let skipped = reads.spending.skipping(entry.index, limits) { skipped } else {
                    await service.answer(entry, keptIn: reads.charge)
                }
            reads.responses[entry.index] = done.answer
            reads.spending.add(done)
        }
        return reads
    }
}
