import FHIRDatabase
import FHIRServer
import JSON
import Logging
import NHSRecords
import Primitives
import Testing

/// A practice that follows PDS's events with a filter learns of each patient who joins or leaves its list, however far
/// it is behind, and of nobody whom a read has not shown there.
@Suite struct PracticeFollowerTests {
    private static let numbers: [String] = CopiedBase.numbers
    private static let practices: [String] = ["A11111", "B22222", "C33333"]
    private static let (change, move) = ("pds-record-change-2", "pds-change-of-gp-2")

    private struct Follower {
        let practice: String
        let receiver = MockReceiver()
        let id: String
        var list: Set<String> = []
        /// Those whom a read has shown at the practice since it last caught up.
        var mayHear: Set<String> = []

        init(_ practice: String, _ type: String, _ fhir: FHIRClient) async throws {
            (self.practice, id) = (practice, practice + type)
            try await fhir.with("system/*.cruds spine/pds.subscriber").store(
                "Subscription/\(id) 'status':'active','reason':'r','criteria':'eventType=\(type) AND generalpractitioner=\(practice)',"
                    + "'channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/json'}"
            )
        }

        /// The subjects of the new events. Each call has new leaders, which have saved their cursors at its end.
        func subjects(_ fhir: FHIRClient) async throws -> [String] {
            for (records, settings) in fhir.replicas {
                try await Database(records: records, settings: settings.database).replica
                    .adoptSubscriptions()
                var worker = SubscriptionWorker(
                    id: id, records: records, settings: settings, client: receiver,
                    logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
                for now in [ContinuousClock.now, .now + .seconds(600)] {
                    while try await worker.step(now: { now }) == .proceed {}
                }
            }
            #expect(try await fhir.get("Subscription/\(id)").body["error"] == nil)
            return try receiver.take().map { request in
                #expect(!String(decoding: request.body, as: UTF8.self).contains(/[ABC]\d{5}/))
                return try JSONParser.parse(request.body)["subject"]?.string ?? ""
            }
        }
    }

    private struct Registry {
        let fhir: FHIRClient
        private(set) var story: [String] = []
        private(set) var erased: Set<String> = []

        /// Each of `words` is a practice, a label, `>` and a successor, `delete` or `expunge`.
        mutating func write(_ number: String, _ words: String) async throws {
            let path = "Patient/\(number)"
            var (members, labels): (String, String) = ("", "")
            for word in words.split(separator: " ") {
                if word.hasPrefix(">") {
                    members +=
                        ",'link':[{'type':'replaced-by','other':{'reference':'Patient/\(word.dropFirst())'}}]"
                } else if word.count == 6 {
                    members += ",'generalPractitioner':[{'identifier':{'value':'\(word)'}}]"
                } else {
                    labels =
                        ",'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'\(word)'}]"
                }
            }
            let stored = try await fhir.get(path)
            let condition: String = stored.status == 200 ? " If-Match:\(stored.etag ?? "")" : ""
            let line: String =
                switch words {
                case "delete": "DELETE \(path)"
                case "expunge": "POST \(path)/$expunge"
                default:
                    "PUT \(path)\(condition) {'resourceType':'Patient','id':'\(number)','meta':{'versionId':'1'\(labels)}\(members)}"
                }
            let reply = try await fhir.with("system/*.cruds spine/expunge").run(line)
            try #require(reply.status < 500, "\(line): \(reply.issue)")
            story.append("\(number) \(words): \(reply.status)")
            if words == "expunge", reply.status == 200 { erased.insert(number) }
        }

        /// By NHS number, as PDS's own API shows it.
        func practices() async throws -> [String: String] {
            var found: [String: String] = [:]
            for number in PracticeFollowerTests.numbers {
                let reply = try await fhir.with("spine/pds.worker").get(
                    "\(FHIRClient.origin)/personal-demographics/FHIR/R4/Patient/\(number)",
                    [
                        "X-Request-ID": "60e0b220-8136-4ca5-ae46-1d97ef59d068",
                        "NHSD-Session-URID": "555021935107",
                    ])
                try #require([200, 404].contains(reply.status), "\(reply.issue)")
                guard reply.body["id"]?.string == number else { continue }
                found[number] =
                    reply.body.items("generalPractitioner").first?["identifier"]?["value"]?.string
            }
            return found
        }
    }

    private func withRegistry(
        partitions: Int?, _ test: @Sendable (inout Registry, FHIRClient) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withServices(.shared) {
                $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
            } _: { fhir, _, _ in
                for (store, _) in fhir.replicas { store.expungeInPlace() }
                var registry = Registry(fhir: fhir)
                try await test(&registry, fhir)
            }
        }
    }

    /// The first patient starts at the practice. Each step is a patient's position, and what is written.
    @Test(arguments: [
        "0 B22222", "0 A11111 R", "0 A11111 REDACTED", "0 A11111 >1", "0 delete", "0 expunge",
        "1 R >0", "0 B22222, 1 R >0", "1 R >0, 0 B22222", "1 R >0, 2 R >0", "2 R >1, 1 >0",
        "2 R >1, 0 A11111 >1", "1 R >0, 0 A11111 >2", "0 delete, 0 expunge", "1 R >0, 1 expunge",
    ])
    func eachWayOfLeavingIsReported(steps: String) async throws {
        try await withRegistry(partitions: nil) { registry, fhir in
            for (number, words) in zip(Self.numbers, ["A11111", "C33333", "C33333"]) {
                try await registry.write(number, words)
            }
            let (own, moves, other) = try await (
                Follower("A11111", Self.change, fhir), Follower("A11111", Self.move, fhir),
                Follower("B22222", Self.change, fhir)
            )
            for step in steps.split(separator: ", ") {
                let words = step.dropFirst(2).replacing(/>(\d)/) { ">" + Self.numbers[Int($0.1)!] }
                try await registry.write(Self.numbers[Int(step.prefix(1))!], String(words))
            }
            try #require(
                try await registry.practices()[Self.numbers[0]] != "A11111", "\(registry.story)")
            for follower in [own, moves] {
                #expect(try await follower.subjects(fhir).contains(Self.numbers[0]))
            }
            let wasShown: Bool = steps.hasPrefix("0 B22222") || steps.hasSuffix("expunge")
            #expect(try await other.subjects(fhir).isEmpty != wasShown)
        }
    }

    @Test(arguments: [nil, 3], 0..<2 as Range<UInt64>)
    func aListEndsEqualToPDS(partitions: Int?, seed: UInt64) async throws {
        try await withRegistry(partitions: partitions) { registry, fhir in
            var random = SeededGenerator(seed: seed)
            func pick<Value>(_ values: [Value]) -> Value { values.randomElement(using: &random)! }
            var followers: [Follower] = try await [
                Follower(Self.practices[0], Self.change, fhir),
                Follower(Self.practices[1], Self.move, fhir),
            ]
            var departures = 0
            for round in 1...60 {
                let words: String =
                    pick(Self.practices) + pick(["", "", "", "", "", "", " R", " R", " REDACTED"])
                    + pick(["", "", "", " >" + pick(Self.numbers)])
                let rare: [String] = round > 45 ? ["delete", "expunge"] : ["delete"]
                try await registry.write(
                    pick(Self.numbers), pick([String](repeating: words, count: 10) + rare))
                let shown: [String: String] = try await registry.practices()
                for index in followers.indices {
                    let right = Set(shown.filter { $1 == followers[index].practice }.keys)
                    followers[index].mayHear.formUnion(right)
                    guard round == 60 || pick([true, false, false, false, false]) else { continue }
                    let heard = Set(try await followers[index].subjects(fhir))
                    let context: Comment =
                        "\(followers[index].id), after\n\(registry.story.joined(separator: "\n"))"
                    try #require(
                        followers[index].list.symmetricDifference(right).isSubset(of: heard),
                        context)
                    try #require(
                        heard.isSubset(of: followers[index].mayHear) || !registry.erased.isEmpty,
                        context)
                    departures += followers[index].list.subtracting(right).count
                    (followers[index].list, followers[index].mayHear) = (right, right)
                }
            }
            #expect(departures > 0)
        }
    }
}
