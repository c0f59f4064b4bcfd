import RecordModel

/// A request for one shard or partition of the keyspace.
package struct GroupCall: Hashable, Sendable {
    package var group: UInt32
    package var request: TransactionRequest

    package init(_ group: UInt32, _ request: TransactionRequest) {
        (self.group, self.request) = (group, request)
    }
}

package enum ProcedureStep<Outcome: Sendable>: Sendable {
    /// Send them concurrently. The next step gets their responses in the same order. There may be none.
    ///
    /// A `decide` may be sent to another replica only if the first one certainly did not take it.
    case send([GroupCall])
    /// The next step gets no responses.
    case wait(milliseconds: Int)
    case done(Outcome)
}

/// A protocol over the groups of one keyspace, as a value. Its driver may stop at any step.
package protocol Procedure: Sendable {
    associatedtype Outcome: Sendable
    /// The first call gets no responses.
    mutating func next(_ responses: [TransactionResponse]) -> ProcedureStep<Outcome>
}

extension Procedure {
    /// Drives it with blocking calls, one at a time.
    package func run(
        wait: (Int) -> Void = { _ in }, send: (GroupCall) throws -> TransactionResponse
    ) rethrows -> Outcome {
        var (procedure, responses): (Self, [TransactionResponse]) = (self, [])
        while true {
            switch procedure.next(responses) {
            case .send(let calls): responses = try calls.map(send)
            case .wait(let milliseconds):
                wait(milliseconds)
                responses = []
            case .done(let outcome): return outcome
            }
        }
    }
}
