import Primitives
import RecordModel
import Testing

@testable import Simulation

/// A history, with the versions that its writes leave. A version's revision is its write's number plus 2.
private final class Story {
    var history = TransactionHistory()
    var versions: [Bytes: [TransactionChecker.Version]] = [:]

    /// - Parameter seen: the write whose version of each key it finds.
    @discardableResult
    func read(
        _ scopes: [RecordCheck.Scope], _ seen: [Bytes: Int] = [:],
        at point: TransactionHistory.Read.Point = .moment(0),
        during span: ClosedRange<Int> = 1...100
    ) -> Int {
        var found: [Bytes: RecordModel.Record] = [:]
        for (key, writer) in seen {
            found[key] = versions[key]?.first { $0.writer == writer }?.record
        }
        history.reads.append(
            .init(
                scopes: scopes, found: found, point: point, began: span.lowerBound,
                ended: span.upperBound))
        return history.reads.count - 1
    }

    /// By default, each value is a list of this write alone.
    func write(
        _ keys: [Bytes], _ value: Bytes? = nil, terms: [IndexTerm] = [], after basis: Int? = nil,
        at time: UInt64,
        during span: ClosedRange<Int> = 1...100
    ) {
        let (number, timestamp) = (history.writes.count, HybridTimestamp(microseconds: time))
        let (value, revision) = (
            value ?? TransactionSchema.element(number), Revision(Int64(number + 2))
        )
        for key in keys {
            let record = RecordModel.Record(
                key: key, value: value, createRevision: revision, modRevision: revision, version: 1,
                timestamp: timestamp, terms: terms)
            versions[key, default: []].append(
                .init(writer: number, revision: revision, timestamp: timestamp, record: record))
        }
        let batch = RecordBatch(
            keys.map {
                RecordWrite(key: $0, change: .put(value: value, contentType: [], terms: terms))
            })
        history.writes.append(.init(batch: batch, basis: basis, began: span.lowerBound))
        history.writes[number].responses = [
            (.committed(timestamp, keys.map { _ in revision }, []), span.upperBound)
        ]
    }
}

@Suite struct TransactionCheckerTests {
    private let x = TransactionSchema.key(0, .list)
    private let y = TransactionSchema.key(1, .list)

    private func expect(
        _ verdict: String, at place: SourceLocation = #_sourceLocation, _ tell: (Story) -> Void
    ) {
        let story = Story()
        tell(story)
        var found = "accepted"
        do { try TransactionChecker.check(story.history, against: story.versions) } catch {
            found = "\(error)"
        }
        #expect(found.contains(verdict), sourceLocation: place)
    }

    @Test func aWriteIsWholeOnceAndAsReported() {
        let changes: [String: (Story) -> Void] = [
            "accepted": { _ in },
            "applied in part": { $0.versions[y] = nil },
            "is lost": { $0.versions = [:] },
            "applied twice": { $0.versions[x] = $0.versions[x].map { $0 + $0 } },
            "several timestamps": { $0.versions[x]?[0].timestamp = .zero },
            "has revisions": { $0.versions[x]?[0].revision = Revision(9) },
            "reported as failed": { $0.history.writes[0].responses.append((.conflict, 200)) },
            "without a cause": {
                ($0.versions, $0.history.writes[0].responses) = ([:], [(.conflict, 200)])
            },
            "loses an append": { $0.write([x], at: 20) },
            "dated before": { $0.write([x], at: 5) },
            "accounts total 7": {
                $0.write([TransactionSchema.accounts[0]], Bytes("7".utf8), at: 20)
            },
            "did not see list 1": { $0.read([.key(x), .key(y)], [x: 0], at: .past(10)) },
            "cycle of dependencies": { $0.read([.key(x), .key(y)], [x: 0], at: .moment(10)) },
            "did not see list 0": { $0.read([.key(x)], [x: 0], at: .past(9)) },
        ]
        for (verdict, change) in changes {
            expect(verdict) {
                $0.write([x, y], at: 10)
                change($0)
            }
        }
    }

    @Test func writeSkewAndPhantomsAreCycles() {
        let term = IndexTerm(name: [1], value: [1])
        let names = [TransactionSchema.key(0, .name), TransactionSchema.key(1, .name)]
        let scopes: [[RecordCheck.Scope]] = [
            names.map { .key($0) }, [.keys(.everything)],
            [.term(TermMatch(name: [1], values: .exact([1])))],
        ]
        for scope in scopes {
            expect("cycle of dependencies") {
                $0.write([names[0]], terms: [term], after: $0.read(scope), at: 10)
                $0.write([names[1]], terms: [term], after: $0.read(scope), at: 20)
            }
        }
        expect("unique term") { $0.write(names, terms: [term], at: 10) }
        expect("two bookings") {
            $0.write(
                [TransactionSchema.key(0, .lastSlot), TransactionSchema.key(1, .firstSlot)], at: 10)
        }
    }

    @Test func aRequestFollowsEveryWriteThatWasSeenBeforeIt() {
        let points: [(String, TransactionHistory.Read.Point)] = [
            ("cycle in real time", .revision(.initial)), ("cycle in real time", .moment(5)),
            ("accepted", .past(5)),
        ]
        for (verdict, point) in points {
            expect(verdict) {
                $0.write([x, y], at: 10)
                $0.read([.key(x)], [x: 0], at: .moment(10), during: 2...3)
                $0.read([.key(y)], at: point, during: 4...5)
            }
        }
        expect("cycle in real time") {
            $0.write([x], at: 10, during: 2...3)
            $0.write([y], after: $0.read([.key(x)]), at: 5, during: 4...5)
        }
    }

    @Test func aReadAtAMomentMayOrderOnlyConcurrentWritesByTheirClocks() {
        for isConcurrent in [false, true] {
            expect(isConcurrent ? "accepted" : "cycle in real time") {
                $0.write([x], at: 20, during: 2...(isConcurrent ? 5 : 3))
                $0.write([y], at: 10, during: 4...6)
                $0.read([.key(x), .key(y)], [y: 1], at: .moment(10))
            }
        }
    }
}
