import Primitives
import RecordModel
import Testing

extension CommandGenerator {
    mutating func time() -> UInt64 { random.next() >> UInt64.random(in: 5...63, using: &random) }

    mutating func checkedBatch() -> RecordBatch {
        let expected = list(max: 2) {
            RecordCheck.Version(key: $0.text(), modRevision: $0.revision())
        }
        return RecordBatch(
            list(max: 2) { $0.recordWrite() },
            checks: [RecordCheck(.keys(range()), expected: expected), RecordCheck(.term(match()))])
    }

    mutating func part() -> TransactionPart {
        let txn = TxnRequest(
            compares: [compare()], success: [operation(depth: 1)],
            guards: list(max: 1) { $0.queryGuard() })
        let query = DerivedGuard(
            keyPrefix: text(), clauses: [[TermRange(lower: text(), upper: text())]],
            since: Revision(revision().rawValue & .max))
        switch random.next() % 3 {
        case 0: return .batch(checkedBatch())
        case 1: return .txn(txn)
        default:
            return .indexed(
                txn, generation: random.next(), terms: [DerivedTerms(key: text(), terms: [[1]])],
                guards: [query])
        }
    }
}

@Suite struct TransactionCodecTests {
    private let id = TransactionID(start: 0x0102_0304, nonce: .max - 1)
    private let commit = TransactionCommit(time: 1 << 50, versions: 300)
    private let token = SessionToken(session: LeaseID(-5), sequence: 7, answeredThrough: 6)
    private let receipt = WriteReceipt(existed: true, createRevision: Revision(2), version: 3)

    /// Also that truncated bytes are refused, and that damaged ones do not trap.
    private func roundTrip<Value: Equatable>(
        _ value: Value, _ encoded: Bytes, _ decode: (Bytes) throws -> Value
    ) throws {
        #expect(try decode(encoded) == value)
        for index in stride(from: 0, to: encoded.count, by: 1 + encoded.count / 40) {
            #expect((try? decode(Bytes(encoded[..<index]))) == nil)
            var damaged = encoded
            damaged[index] ^= 1 << (index % 8)
            _ = try? decode(damaged)
        }
    }

    @Test(arguments: UInt64(0)..<12) func commandsRoundTrip(seed: UInt64) throws {
        var chance = CommandGenerator(seed: seed)
        let session = TransactionCommand.Session(
            token: token, fingerprint: .max, receipts: [nil, receipt, receipt.written(at: .none)])
        let commands: [TransactionCommand] = [
            .prepare(id, chance.part(), decider: .max, patience: 2_000, after: chance.time()),
            .decide(
                id, chance.part(), .init(groups: [0, 300], times: 0...chance.time(), versions: 2),
                seed < 6 ? session : nil),
            .finish(id, commit), .abort(id, preparedThrough: chance.time()),
            .resolve(id, preparedAt: chance.time()),
            .forget([id, id]), .reject(session, seed < 6 ? .tooLarge(limit: 9) : nil),
            .close(through: chance.time()),
        ]
        for request in commands.compactMap({ LockRequest($0, holdsLocks: seed < 6) }) {
            let turn = TransactionRequest.turn(request)
            try roundTrip(turn, turn.encoded, TransactionRequest.init(decoding:))
        }
        // The lengths at which the varint changes.
        let actor = [nil, 1, 127, 128, 255][Int(seed % 5)].map { String(repeating: "a", count: $0) }
        for body in commands.map(Command.Body.transaction) + [
            .write(chance.checkedBatch(), seed < 6 ? token : nil)
        ] {
            let command = Command(
                id: ProposalID(node: NodeID(1), incarnation: 1, sequence: chance.time()),
                body: body, actor: actor)
            #expect(Command.semantics(ofEncoded: command.encode()) == SemanticsLevel(4))
            try roundTrip(command, command.encode()) { try Command(decoding: $0) }
        }
        let write = PreparedWrite(
            chance.recordWrite(), oldTerms: [chance.term()],
            derived: DerivedTerms(key: [1], terms: nil))
        var writer = ByteWriter()
        let part = PreparedPart(footprint: Footprint(chance.part()), writes: [write], actor: actor)
        part.encode(into: &writer)
        try roundTrip(part, writer.bytes) {
            var reader = ByteReader($0)
            return try PreparedPart(decoding: &reader)
        }
    }

    @Test func requestsAndResponsesRoundTrip() throws {
        let requests: [TransactionRequest] = [
            .read(.status), .read(.decisions(after: nil)), .read(.decisions(after: id)),
            .read(.revisions([[1], [2]], time: 300)), .apply(.finish(id, commit)),
            .apply(.unlock(id)), .apply(.dismiss(id)), .queue(.close(through: 1), behind: id),
            .queue(.close(through: 1), behind: nil), .leave(id), .read(.keys(id)),
            .read(.commits([1, .max], after: 300, from: [2])), .read(.localDecisions([id])),
        ]
        for request in requests {
            try roundTrip(request, request.encoded, TransactionRequest.init(decoding:))
        }
        guard case .put(let record) = VersionRowTests.put.kind else { return }
        var status = TransactionStatus()
        (status.lastWrite, status.closedThrough, status.decisions) = (1, 2, 3)
        status.prepared = [PreparedTransaction(id: id, decider: 4, time: 5, patience: 6, bytes: 7)]
        status.overridden = status.prepared + status.prepared
        (status.overridden[0].state, status.overridden[1].state) = (.unlocked, .contradicted)
        var page = CommitPage()
        (page.commits, page.hasAllHistory, page.next) = ([.max: commit, 1: commit], false, [1])
        let results: [OperationResult] = [
            .range(RangeResult(records: [record], count: 2, more: true)), .put(previous: record),
            .put(previous: nil),
            .deleteRange(deleted: 1, previous: [record]),
            .txn(TxnResult(succeeded: false, results: [])),
        ]
        let refusals: [CommandRefusal] = [
            .locked(by: id), .closed, .noSpace, .corrupt, .duplicateKey, .answerTooLarge(limit: 1),
            .changeTooLarge(limit: 2), .lookupTooCostly(limit: 3),
            .sessionNotFound(token.session), .tokenForgotten(sequence: 1, answeredThrough: 2),
            .tokenReused(sequence: 3),
            .sessionFull(answers: 1, bytes: 2), .restoring(restoreID: "r"), .malformed("m"),
        ]
        let responses: [TransactionResponse] = [
            .prepared(
                .txn(TxnResult(succeeded: true, results: results)), time: 1, versions: 2, key: [3]),
            .failed(
                .batch(
                    .conflict(
                        WriteConflict(write: 1, condition: 2, modRevision: Revision(3), holder: [4])
                    ))),
            .decided(.batch(.written([receipt])), commit, Revision(9)),
            .responded(
                BatchAnswer(
                    revision: .none, timestamp: record.timestamp,
                    outcome: .written([receipt, receipt.written(at: Revision(9))]))),
            .committed(commit), .aborted(through: 5), .forgotten, .finished(Revision(9)), .done,
            .status(status),
            .decisions([TransactionDecision(id: id, commit: commit, groups: [1], firstPrepare: 2)]),
            .revisions([.none, Revision(9)]), .unserved, .unknown, .busy(id), .keys([[1], [2]]),
            .commits(page), .commits(CommitPage()),
        ]
        for response in responses + refusals.map({ .refused($0) }) {
            try roundTrip(response, response.encoded, TransactionResponse.init(decoding:))
        }
    }

    @Test(arguments: [VersionRowTests.put, VersionRowTests.deletion])
    func aMarkIsPartOfItsRow(plain: RecordVersion) throws {
        var marked = plain
        (marked.actor, marked.transaction) = (
            "ann", TransactionMark(nonce: .max, versions: 300, delay: 1 << 40)
        )
        for version in [plain, marked] {
            let rows = VersionRow.encode(plain) + VersionRow.encode(version)
            #expect(try VersionRow.decodeAll(rows) == [plain, version])
        }
    }
}
