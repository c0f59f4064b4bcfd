import FHIRDatabase
import FHIRSearch
import HTTPTypes
import JSON
import NHSRecords
import RecordModel
import RecordStore
import Synchronization
import Testing

#if DEBUG
    @Suite struct DownloadWorkTests {
        private final class Counter: Sendable { let value = Mutex(0) }

        private static let periods: [JSONValue] = [
            ["start": "2001-01-01", "end": "2001-06-01"],
            ["start": "9001-01-01", "end": "9001-06-01"],
        ]

        /// Stores copies of a waiting Task, which needs far less work than orders.
        private func copy(
            _ model: Int, to serials: Range<Int>, _ eps: PrescriptionClient, _ bases: TestBases,
            _ change: (JSONValue) -> JSONValue
        ) async throws {
            let admin = eps.admin.with("system/*.cruds spine/override")
            let task = try await admin.get(
                "\(bases.records)Task/\(PrescriptionClient.id(model).taskID)")
            for id in serials.map(PrescriptionClient.id) {
                let other = change(task.body).with("id", .string(id.taskID)).with("meta", nil)
                    .with("groupIdentifier", ["value": .string(id.text)])
                let reply = try await admin.send(
                    .put, "\(bases.records)Task/\(id.taskID)", bytes: other.serialized())
                try #require(reply.status == 201, "\(reply.issue)")
            }
        }

        @Test func aDownloadsWorkIsIndependentOfThePast() async throws {
            try await withServices(.shared) { admin, gatekeeper, bases in
                gatekeeper.state.withLock { $0.policy = .off }
                let (eps, store) = (PrescriptionClient(admin: admin), bases.stores[0])
                try await eps.order(2, for: PrescriptionClient.other)
                try await eps.register(PrescriptionClient.other, at: nil, ",'deceasedBoolean':true")
                func ready(at now: Int64) throws -> (entries: Int, rows: Int) {
                    let view = try SearchView(store.reader())
                    let found = try PharmacyQueue(of: "FA001", in: view).ready(
                        at: now, excluding: [])
                    return (found.count, view.work)
                }
                var work: [[Int]] = []
                for first in [1_000, 2_000] {
                    try await copy(2, to: first..<first + 26, eps, bases) { $0 }
                    try await copy(2, to: first + 100..<first + 126, eps, bases) {
                        $0.with("output", nil)
                    }
                    for (start, period) in zip([first + 200, first + 300], Self.periods) {
                        try await copy(2, to: start..<start + 5, eps, bases) {
                            $0.with("executionPeriod", period)
                        }
                    }
                    try await eps.order(first + 400)
                    let full = try await eps.send("release{'parameter/3':null}", 0)
                    #expect(full.body.items("parameter").first?["resource"]?["total"] == 1)

                    let (parsed, reads, writes) = (Counter(), store.readRounds, store.executed)
                    _ = try await ParseObserver.$current.withValue({ json in
                        if json["resourceType"] == "Task" { parsed.value.withLock { $0 += 1 } }
                    }) { try await eps.send("release{'parameter/3':null}", 0) }
                    work.append([
                        parsed.value.withLock { $0 }, store.readRounds - reads,
                        store.executed - writes,
                        try ready(at: 2_000_000_000_000).rows,
                    ])
                }
                #expect(work[0] == work[1] && work[0][0] > 0)
                // In 2001 the expired ones were valid, and in 9001 the early ones are due.
                let times: [Int64] = [985_000_000_000, 2_000_000_000_000, 221_880_000_000_000]
                #expect(try times.map { try ready(at: $0).entries } == [10, 0, 10])
            }
        }
    }
#endif
