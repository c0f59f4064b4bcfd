import Primitives
import RecordModel
import RecordStore
import Testing

/// Random programs of clients that repeat their requests, against `SessionModel`.
@Suite struct SessionModelTests {
    @Test(arguments: [UInt64(1), 2, 3, 4, 5, 6, 7, 8])
    func repeatedRequestsAreDoneOnceAndAnsweredAlike(seed: UInt64) throws {
        print("seed \(seed)")
        var chance = SessionChance(seed: seed)
        let limits = SessionLimits(sessionsMax: 3, answersMax: 6, answerBytesMax: 1 << 20)
        let settings = CommandLimits(
            answers: CommandLimits.first.answers,
            changeBytesMax: CommandLimits.first.changeBytesMax, sessions: limits)
        var shard = try Shard(limits: settings)
        // A second replica, which applies the same in larger batches.
        let other = try Shard(limits: settings)
        var entries: [LogEntry] = []
        var model = SessionModel(limits: limits)

        for step in 0..<600 {
            let index = shard.store.appliedIndex.rawValue + 1
            let command = chance.command(model)
            let next = entry(index, command)
            entries.append(next)
            let outcome = try #require(try shard.store.apply([next]).first?.outcome)
            let expected: Result<CommandResult, CommandRefusal>
            switch command {
            case .write(let batch, let token):
                expected = model.write(batch, token, at: next.timestamp).map { .write($0) }
            case .lease(.openSession(let id, let seconds)):
                if model.sessions.count == limits.sessionsMax {
                    expected = .failure(.tooManySessions(limit: limits.sessionsMax))
                } else {
                    model.sessions[id] = SessionModel.Session()
                    let lease = Lease(id: id, seconds: seconds, generation: next.index)
                    expected = .success(.lease(.granted(lease)))
                }
            case .lease(.closeSession(let id)):
                let wasThere = model.sessions.removeValue(forKey: id) != nil
                expected = wasThere ? .success(.lease(.ended)) : .failure(.sessionNotFound(id))
            default: throw Surprise("\(command) is not asked for here")
            }
            #expect(outcome.result == expected, "seed \(seed), step \(step): \(command)")
            #expect(outcome.revision == model.revision, "seed \(seed), step \(step)")
            if step % 50 == 49 {
                shard = try Shard(engine: shard.engine, limits: settings)
                _ = try other.store.apply(entries)
                entries = []
                #expect(other.store.effectDigest == shard.store.effectDigest, "seed \(seed)")
                #expect(try dump(other.engine) == dump(shard.engine), "seed \(seed)")
                let found = try shard.range(RangeRequest(range: .everything)).records
                #expect(Set(found) == Set(model.records.values), "seed \(seed), step \(step)")
            }
        }
        // A session that is gone leaves nothing, and neither do forgotten answers.
        let kept = model.sessions.values.reduce(0) { $0 + $1.answers.count }
        #expect(try shard.rows(.sessions).count == 1 + model.sessions.count + kept)
        #expect(model.applied > 100, "seed \(seed): \(model.applied) batches")
    }
}

/// Few keys, terms and sessions, so that requests meet.
private struct SessionChance {
    private var random: SeededGenerator
    private var sent: [(RecordBatch, SessionToken)] = []
    private var newest: [LeaseID: UInt64] = [:]
    private var sessionCount: Int64 = 0

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    private mutating func below(_ bound: Int) -> Int { Int.random(in: 0..<bound, using: &random) }

    mutating func command(_ model: SessionModel) -> Command.Body {
        switch below(100) {
        case 0..<4:
            sessionCount += 1
            return .lease(.openSession(LeaseID(sessionCount), seconds: 5))
        case 4..<6: return .lease(.closeSession(session(model)))
        case 6..<30:
            // A repetition: as it was, with another mark, or with another body.
            guard var (batch, token) = sent.randomElement(using: &random) else { break }
            if below(4) == 0 { token.answeredThrough = token.sequence - 1 }
            if below(8) == 0 { batch = self.batch(model) }
            return .write(batch, token)
        case 30..<35: return .write(batch(model), nil)
        default: break
        }
        let id = session(model)
        let last = newest[id, default: 0]
        let sequence = last + 1 + UInt64(below(3) / 2)
        newest[id] = sequence
        let mark = below(2) == 0 ? sequence - min(sequence, 1 + UInt64(below(4))) : 0
        let token = SessionToken(session: id, sequence: sequence, answeredThrough: mark)
        let batch = batch(model)
        sent.append((batch, token))
        if sent.count > 12 { sent.removeFirst() }
        return .write(batch, token)
    }

    /// Mostly one that is there.
    private mutating func session(_ model: SessionModel) -> LeaseID {
        let open = model.sessions.keys.sorted()
        if !open.isEmpty, below(10) > 0 { return open[below(open.count)] }
        return LeaseID(max(1, sessionCount - Int64(below(3))))
    }

    private mutating func key() -> Bytes { bytes(["a", "b", "c", "d"][below(4)]) }
    private mutating func term() -> IndexTerm { RecordStoreTests.term("t", "\(below(3))") }

    private mutating func batch(_ model: SessionModel) -> RecordBatch {
        var writes: [RecordWrite] = []
        for _ in 0...below(3) {
            let key = key()
            if writes.contains(where: { $0.key == key }) { continue }
            var conditions: [RecordCondition] = []
            switch below(10) {
            case 0: conditions = [.modRevision(model.records[key]?.modRevision ?? .none)]
            case 1: conditions = [.modRevision(Revision(Int64(below(20))))]
            case 2: conditions = [.version(model.records[key]?.version ?? 0)]
            case 3: conditions = [.termUnused(term())]
            case 4: conditions = [.version(Int64(below(3))), .termHeldByThisOnly(term())]
            case 5: conditions = [.termHeldByThisOnly(term())]
            default: break
            }
            var change = RecordWrite.Change.delete
            if below(4) > 0 {
                var terms: [IndexTerm] = []
                for _ in 0..<below(3) { terms.append(term()) }
                change = .put(
                    value: bytes("\(random.next())"),
                    contentType: below(2) == 0 ? [] : bytes("text/plain"), terms: terms)
            }
            writes.append(RecordWrite(key: key, change: change, conditions: conditions))
        }
        return RecordBatch(writes)
    }
}
