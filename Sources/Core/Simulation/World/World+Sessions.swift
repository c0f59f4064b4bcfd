import MultiRaft
import Primitives
import RecordModel

/// A client of the record store that repeats its requests: to any node, before and after it was
/// answered, always with the same token (docs/client/sessions.md).
struct SessionClient {
    /// What it asks now, or asked last.
    struct Current {
        var sequence: UInt64
        var batch: RecordBatch
        var id: OperationID
        var isAnswered = false
    }

    let session: LeaseID
    let history: HistoryClient
    var isOpen = false
    var current: Current?
}

/// What the first application of each token gave, whoever applied it.
struct TokenAnswers {
    struct Name: Hashable {
        var session: LeaseID
        var sequence: UInt64
    }
    var first: [Name: WorkloadAnswer] = [:]
}

// Part of every fourth seed, with a stream of chance of their own: the others run as without them.
extension World {
    private static let sessionKeys: [Bytes] = ["a", "c", "s"].map { Array($0.utf8) }

    func beginSessions() {
        guard !isStaged, !options.isTraced, sessionChance.below(4) == 3,
            specs.contains(where: { $0.machine == .records })
        else { return }
        for number in 0..<2 {
            sessionClients.append(
                SessionClient(
                    session: LeaseID(Int64(number) + 1),
                    // Above every number that other clients take.
                    history: HistoryClient((number + 1) << 40)))
            schedule(.session(number), in: sessionChance.within(1_000...200_000))
        }
    }

    func sessionActs(_ number: Int) {
        defer { schedule(.session(number), in: sessionChance.skewed(2_000...600_000)) }
        guard isWorking else { return }
        var client = sessionClients[number]
        guard client.isOpen else {
            // Longer than any run: nobody keeps it alive.
            ask(.lease(.openSession(client.session, seconds: 600)), number, serial: 0)
            return
        }
        let isDone = client.current?.isAnswered ?? true
        // Now and then an answered request is sent once more: what a network may do, too.
        if isDone, client.current == nil || sessionChance.below(4) > 0 {
            guard report.operations.invoked < 5_000 else { return }
            client.current = nextWrite(client)
            sessionClients[number] = client
        }
        guard let current = client.current else { return }
        let token = SessionToken(
            session: client.session, sequence: current.sequence,
            answeredThrough: current.sequence - 1)
        for _ in 0...sessionChance.below(2) {
            ask(.write(current.batch, token), number, serial: Int(current.sequence))
        }
    }

    /// A put, half of them under a condition that may hold.
    private func nextWrite(_ client: SessionClient) -> SessionClient.Current {
        let sequence = (client.current?.sequence ?? 0) + 1
        let key = sessionChance.pick(Self.sessionKeys)
        let value = Array("s\(client.session.rawValue).\(sequence)".utf8)
        var compares: [Compare] = []
        var conditions: [RecordCondition] = []
        if sessionChance.below(2) == 0 {
            let version = Int64(sessionChance.below(3))
            compares = [Compare(range: .key(key), relation: .equal, target: .version(version))]
            conditions = [.version(version)]
        }
        let request = StoreRequest(
            .txn(compares: compares, then: [.put(key: key, value: value)], otherwise: []))
        report.operations.invoked += 1
        return SessionClient.Current(
            sequence: sequence,
            batch: RecordBatch([
                RecordWrite(
                    key: key, change: .put(value: value, contentType: [], terms: []),
                    conditions: conditions)
            ]),
            id: storeHistory.invoke(client.history, request, at: now))
    }

    private func ask(_ body: Command.Body, _ number: Int, serial: Int) {
        var places: [(Node, Int)] = []
        for node in nodes where node.isUp && node.pausedUntil <= now {
            for (place, seat) in node.seats.enumerated()
            where spec(seat).machine == .records && seat.isRunning {
                places.append((node, place))
            }
        }
        guard !places.isEmpty else { return }
        let (node, place) = sessionChance.pick(places)
        let sequence = node.nextSequence
        node.nextSequence += 1
        let id = ProposalID(node: node.id, incarnation: node.incarnation, sequence: sequence)
        node.proposals[sequence] = ProposalUnderWay(
            seat: place, asker: .session(number), serial: serial)
        noteProposed(id, by: .session(number), serial: serial)
        let patience = sessionChance.within(100...2_500) * 1_000_000
        trace.mix(8, number, serial)
        trace.note(now, "session \(number) asks node \(node.id) for \(serial)")
        post(
            .propose(
                NodeProposal(
                    sequence: sequence, group: specs[node.seats[place].group].id,
                    command: Command(id: id, body: body).encode(),
                    deadline: MonotonicTime(nanoseconds: monotonic(node).nanoseconds + patience))),
            to: node)
    }

    /// An attempt has ended. Only an answer ends the request.
    func sessionTold(_ number: Int, _ serial: Int, _ outcome: WorkOutcome) {
        // Under an alarm nothing is done, and may be asked for again.
        guard case .answer(let answer) = outcome, answer != .declined else { return }
        if serial == 0 {
            // It was opened now or by an attempt before: refused is who opens it again.
            sessionClients[number].isOpen = true
            return
        }
        guard let current = sessionClients[number].current, !current.isAnswered,
            current.sequence == UInt64(serial)
        else { return }
        guard case .batch(let done) = answer else {
            return fail("session \(number): request \(serial) is refused: \(answer)")
        }
        let reply =
            current.batch.reply(done)
            ?? StoreReply(.txn(succeeded: false, []), revision: done.revision)
        sessionClients[number].current?.isAnswered = true
        storeHistory.complete(current.id, .answered(reply), at: now)
        report.operations.answered += 1
    }

    /// Each token is applied once: whoever applies an entry that repeats it, on whichever replica,
    /// gives the answer of the first, or none any more.
    func checkTokens(_ entries: [LogEntry], _ answers: [MachineAnswer], _ seat: Seat) {
        guard !sessionClients.isEmpty, spec(seat).machine == .records else { return }
        var bytes: [LogIndex: Bytes] = [:]
        for entry in entries {
            if case .command(let command) = entry.payload { bytes[entry.index] = command }
        }
        for answer in answers {
            guard let encoded = bytes[answer.index],
                case .write(_, let token?)? = try? Command(decoding: encoded).body,
                answer.answer != .refused, answer.answer != .declined
            else { continue }
            let name = TokenAnswers.Name(session: token.session, sequence: token.sequence)
            let first = tokenAnswers.first[name] ?? answer.answer
            tokenAnswers.first[name] = first
            if first != answer.answer {
                fail(
                    "session \(token.session.rawValue): request \(token.sequence) is answered with "
                        + "\(first) and, by entry \(answer.index), with \(answer.answer)")
            }
        }
    }
}
