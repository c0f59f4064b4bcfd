import Primitives
import RecordModel
import RecordStore

// Reads on any replica, of the present and the past, held against `RecordTruth`: where a compaction stands,
// what it must leave, and what terms lead to.
extension World {
    /// - Returns: false when the node has stopped.
    func audit(_ node: Node, _ seat: Seat) -> Bool {
        guard let records = seat.machine as? RecordMachine, keepsRecords(seat), !isStaged,
            !options.isTraced,
            !records.isDistrusted
        else { return true }
        do throws(RecordReadFailure) {
            let reader = try records.makeReader()
            let expected = truth.outcome(reader.appliedIndex)
            if reader.revision != expected.revision || reader.compactRevision != expected.floor
                || reader.historyFloor != expected.historyFloor
            {
                fail(
                    "group \(spec(seat).id): replica \(seat.replica) stands at \(reader.revision), "
                        + "compacted to \(reader.compactRevision), with history from "
                        + "\(reader.historyFloor) on, and should at \(expected.revision), "
                        + "\(expected.floor), \(expected.historyFloor)")
                return true
            }
            // Mostly around the floor, where removal goes on.
            let floor = recordChance.pick([expected.floor, expected.historyFloor])
            let near = floor.rawValue - 2 + Int64(recordChance.below(8))
            let any = Int64(recordChance.below(Int(reader.revision.rawValue) + 2))
            let past = Revision(max(1, recordChance.below(2) == 0 ? near : any))
            if recordChance.below(2) == 0 {
                try auditRange(reader, past, seat)
            } else {
                try auditQuery(reader, past, seat)
            }
            return true
        } catch {
            guard case .store(let failure) = error else {
                fail("group \(spec(seat).id): replica \(seat.replica) refuses a read: \(error)")
                return true
            }
            machineFailed(node, seat, MachineFailure(failure))
            return false
        }
    }

    /// Whether a read of the revision must be refused, by where the reader stands.
    ///
    /// - Parameter floor: of etcd's reads, or of those by terms.
    private func mustRefuse(_ past: Revision, _ reader: RecordReader, _ floor: Revision) -> Bool {
        past < floor || past > reader.revision
    }

    private func auditRange(
        _ reader: RecordReader, _ past: Revision, _ seat: Seat
    ) throws(RecordReadFailure) {
        let found: [StoreRecord]
        do throws(RecordReadFailure) {
            found = try reader.range(RangeRequest(range: .everything, revision: past)).records
                .map(StoreRecord.init)
        } catch {
            return try checkRefusal(error, past, reader, reader.compactRevision, seat)
        }
        let expected = truth.records(.everything, at: past).map(\.0)
        reach(.pastRead)
        if mustRefuse(past, reader, reader.compactRevision) || found != expected {
            failRead(
                past, reader, seat, found.map { ($0.key, $0.modRevision) },
                expected.map { ($0.key, $0.modRevision) })
        }
    }

    private func checkRefusal(
        _ failure: RecordReadFailure, _ past: Revision, _ reader: RecordReader, _ floor: Revision,
        _ seat: Seat
    ) throws(RecordReadFailure) {
        guard case .refused(let refusal) = failure else { throw failure }
        if mustRefuse(past, reader, floor) { return }
        fail(
            "group \(spec(seat).id): replica \(seat.replica) refuses a read at \(past): \(refusal)")
    }

    private func failRead(
        _ past: Revision, _ reader: RecordReader, _ seat: Seat, _ found: [(Bytes, Revision)],
        _ expected: [(Bytes, Revision)], _ query: String = ""
    ) {
        func shown(_ records: [(Bytes, Revision)]) -> [String] {
            records.map { "\(String(decoding: $0.0, as: UTF8.self)) \($0.1)" }
        }
        fail(
            "group \(spec(seat).id): replica \(seat.replica), at \(reader.revision) and compacted to "
                + "\(reader.compactRevision), reads \(shown(found)) at \(past)\(query), and there "
                + "are \(shown(expected))")
    }

    // MARK: Queries

    private func auditQuery(
        _ reader: RecordReader, _ past: Revision, _ seat: Seat
    ) throws(RecordReadFailure) {
        var clauses = [makeClause()]
        if recordChance.below(3) == 0 { clauses.append(makeClause()) }
        var query = RecordQuery(
            clauses: clauses, limit: 1 + recordChance.below(4), revision: past)
        var found: [(Bytes, Revision)] = []
        repeat {
            do throws(RecordReadFailure) {
                let page = try reader.query(query)
                found += page.records.map { ($0.key, $0.modRevision) }
                query.after = page.next
            } catch {
                return try checkRefusal(error, past, reader, reader.historyFloor, seat)
            }
        } while query.after != nil
        let expected = truth.matches(clauses, at: past)
        reach(.termsQueried)
        let isSame =
            found.count == expected.count
            && zip(found, expected).allSatisfy { $0.0 == $1.0 && $0.1 == $1.1 }
        if mustRefuse(past, reader, reader.historyFloor) || !isSame {
            failRead(past, reader, seat, found, expected, " by terms")
        }
    }

    func makeClause() -> RecordQuery.Clause {
        RecordQuery.Clause(
            anyOf: (0...recordChance.below(2)).map { _ in
                let term = recordChance.pick(Self.terms)
                switch recordChance.below(4) {
                case 0: return TermMatch(name: term.name, values: .prefix([]))
                case 1:
                    return TermMatch(name: term.name, values: .range(from: term.value, to: nil))
                default: return TermMatch(name: term.name, values: .exact(term.value))
                }
            })
    }
}
