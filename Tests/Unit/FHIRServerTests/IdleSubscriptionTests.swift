import FHIRDatabase
import FHIRServer
import Logging
import Testing

/// What the workers of one member cost while nothing is written, and that they still notice a link elsewhere.
@Suite struct IdleSubscriptionTests {
    /// Treats the workers as their dispatchers do, with a clock that the test advances.
    private struct Member {
        let receiver = MockReceiver()
        private var workers: [SubscriptionWorker] = []
        private var now = ContinuousClock.now

        init(_ ids: [String], in bases: TestBases) async throws {
            for (records, settings) in bases.replicas {
                try await Database(records: records, settings: settings.database).replica
                    .adoptSubscriptions()
                workers += ids.map {
                    SubscriptionWorker(
                        id: $0, records: records, settings: settings, client: receiver,
                        logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
                }
            }
        }

        /// - Returns: how many workers had to take steps.
        @discardableResult mutating func passInterval() async throws -> Int {
            now += .seconds(5)
            var woken = 0
            for index in workers.indices where await workers[index].nextLinkCheck(at: now) == nil {
                woken += 1
                while try await workers[index].step(now: { [now] in now }) == .proceed {}
            }
            return woken
        }

        mutating func settle() async throws {
            for _ in 0..<10 where try await passInterval() == 0 { return }
            Issue.record("the workers never rest")
        }
    }

    private static let (old, new) = (CopiedBase.numbers[0], CopiedBase.numbers[1])

    private func check(_ layout: ServiceLayout, subscriptions: Int, sources: Int) async throws {
        try await withServices(layout) {
            $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
        } _: { fhir, _, bases in
            for number in [Self.old, Self.new] {
                try await fhir.store(
                    "Patient/\(number) 'identifier':[{'system':'\(CopiedBase.system)','value':'\(number)'}]"
                )
            }
            try await fhir.expect(
                "201 PUT \(bases.records)Flag/f {'resourceType':'Flag','id':'f','subject':{'reference':'Patient/\(Self.old)'}}"
            )
            let ids: [String] = (0..<subscriptions).map { "s\($0)" }
            for id in ids {
                try await fhir.expect(
                    "201 PUT \(bases.records)Subscription/\(id) {'resourceType':'Subscription','id':'\(id)','status':'active','reason':'r',"
                        + "'criteria':'Flag?patient=\(Self.new)','channel':{'type':'rest-hook',"
                        + "'endpoint':'https://hooks.example/in','payload':'application/fhir+json'}}"
                )
            }
            var member = try await Member(ids, in: bases)
            let stores: [TestRecordService] =
                bases.stores + (layout == .shared ? [] : [fhir.service])
            for (verb, method) in [("merge", "PUT"), ("unmerge", "DELETE")] {
                try await member.settle()
                let before: Int = stores.reduce(0) { $0 + $1.readRounds }
                for _ in 0..<3 { #expect(try await member.passInterval() == 0) }
                #expect(stores.reduce(0) { $0 + $1.readRounds } - before == 3 * sources)

                #expect(member.receiver.take().isEmpty)
                try await fhir.expect(
                    "200 POST Patient/$\(verb)?source-patient=Patient/\(Self.old)&target-patient=Patient/\(Self.new)"
                )
                try await member.passInterval()
                #expect(member.receiver.take().map { "\($0.method)" } == ids.map { _ in method })
            }
        }
    }

    @Test func anIdleBaseIsReadOnceForEachPartition() async throws {
        try await TestPartitions.$count.withValue(16) {
            try await check(.shared, subscriptions: 4, sources: 16)
        }
    }

    @Test(arguments: [(ServiceLayout.separate, 2), (.partitioned, 5)])
    func soIsTheRegistry(layout: ServiceLayout, sources: Int) async throws {
        try await check(layout, subscriptions: 3, sources: sources)
    }
}
