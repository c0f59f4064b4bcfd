import Primitives
import RecordModel
import RecordStore
import Testing

extension TransactionID {
    init(_ number: UInt64) { self.init(start: 1, nonce: number) }
}

extension RecordWrite {
    /// A deletion if the value is nil.
    init(
        _ key: String, _ value: String?, _ terms: [IndexTerm] = [],
        if conditions: [RecordCondition] = []
    ) {
        self.init(
            key: bytes(key),
            change: value.map { .put(value: bytes($0), contentType: [], terms: terms) } ?? .delete,
            conditions: conditions)
    }
}

extension TransactionPart {
    static func writing(_ writes: RecordWrite..., checks: [RecordCheck] = []) -> Self {
        .batch(RecordBatch(writes, checks: checks))
    }
}

extension TransactionCommand {
    static func preparing(_ number: UInt64, _ part: TransactionPart) -> Self {
        .prepare(TransactionID(number), part, decider: 9, patience: 2_000, after: 0)
    }
}

extension TermMatch {
    init(exactly term: IndexTerm) { self.init(name: term.name, values: .exact(term.value)) }
}

extension Shard {
    var status: TransactionStatus { store.transactionStatus }
    var contents: [String] { get throws { try listing(RangeRequest(range: .everything)) } }

    @discardableResult
    func send(_ command: TransactionCommand, stamp: UInt64? = nil, by actor: String? = nil) throws
        -> TransactionResponse
    {
        switch try run(.transaction(command), stamp: stamp, by: actor).result {
        case .success(.transaction(let response)): return response
        case .failure(let refusal): return .refused(refusal)
        case let other: throw Surprise("\(other)")
        }
    }

    /// - Returns: the time of the prepare.
    @discardableResult
    func prepare(_ number: UInt64, _ part: TransactionPart, by actor: String? = nil) throws
        -> UInt64
    {
        let response = try send(.preparing(number, part), by: actor)
        guard case .prepared(_, let time, _, _) = response else { throw Surprise("\(response)") }
        return time
    }

    @discardableResult
    func finish(_ number: UInt64, committed time: UInt64, stamp: UInt64? = nil) throws
        -> TransactionResponse
    {
        try send(
            .finish(TransactionID(number), TransactionCommit(time: time, versions: 5)), stamp: stamp
        )
    }

    @discardableResult
    func step(_ step: TransferCommand.Step, stamp: UInt64? = nil) throws -> CommandRefusal? {
        try refusal(
            .transfer(
                TransferCommand(id: "t", sequence: store.makeReader().transfer.sequence, step)),
            stamp: stamp)
    }
}

extension RecordReader {
    func exportedRows() throws -> Bytes {
        var (export, rows) = (try exportRows(), Bytes())
        while !export.isAtEnd { rows += try export.nextRows(maxBytes: 500) }
        return rows
    }
}
