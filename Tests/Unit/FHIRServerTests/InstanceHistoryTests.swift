import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import Primitives
import Testing

/// `_at` and `_since` on the history of one resource, against a filter over its whole history.
@Suite struct InstanceHistoryTests {
    private struct Version: Equatable {
        let etag: String
        /// To the second, so that the order of texts is that of times.
        let time: String
    }

    private static let path: String = "Observation/o/_history"
    private static let writes: Int = 300
    /// The work of 75 versions. A count that needs more gets 400.
    private static let workMax: Int = 1_500

    private static func time(_ second: Int) -> String {
        let microseconds: UInt64 = (TestRecordService.firstSecond + UInt64(second)) * 1_000_000
        return String(Moment.instant(microseconds: microseconds).prefix(19))
    }

    private static func versions(_ query: String, _ fhir: FHIRClient) async throws -> [Version] {
        var found: [Version] = []
        var next: String? = "\(path)?_count=50\(query)"
        while let url = next {
            let reply: FHIRReply = try await fhir.get(url)
            try #require(reply.status == 200, "\(query): \(reply.issue)")
            for entry in reply.entries {
                let etag: String = entry["response"]?["etag"]?.string ?? ""
                let written: String = entry["response"]?["lastModified"]?.string ?? ""
                found.append(Version(etag: etag, time: String(written.prefix(19))))
            }
            next = reply.link("next")
        }
        return found
    }

    /// The versions that were current at some time in an interval, which includes both ends.
    private static func current(_ all: [Version], from: String, through: String) -> [Version] {
        all.indices.filter { (index: Int) -> Bool in
            all[index].time <= through && (index == 0 || all[index - 1].time >= from)
        }.map { all[$0] }
    }

    private static func write(_ fhir: FHIRClient, _ chance: inout SeededGenerator) async throws {
        for number in 1...writes {
            let draw: Int = Int.random(in: 0..<12, using: &chance)
            if draw < 3 { try await fhir.store("Practitioner/other\(number)") }
            if draw == 3, number > 1 { _ = try await fhir.delete("Observation/o") }
            let status: String = draw > 8 && number < writes ? "amended" : "final"
            try await fhir.store(
                "Observation/o 'status':'\(status)','subject':{'reference':'Patient/ada'},'valueInteger':\(number)"
            )
        }
    }

    @Test(arguments: [nil, 4])
    func aTimeIsFoundBySeeking(partitions: Int?) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(
                storing: ["Patient/ada"], { $0.limits.historyChangesMax = Self.workMax }
            ) { admin, _ in
                try await Self.check(admin, seed: UInt64(partitions ?? 1))
            }
        }
    }

    private static func check(_ admin: FHIRClient, seed: UInt64) async throws {
        var chance: SeededGenerator = SeededGenerator(seed: seed)
        try await write(admin, &chance)
        let confined: FHIRClient = admin.with("system/Observation.rs?status=final")
        let all: [Version] = try await versions("", admin)
        let visible: Set<String> = Set(try await versions("", confined).map(\.etag))
        try #require(all.count > writes && visible.count < all.count)
        let whole: FHIRReply = try await admin.get("\(path)?_summary=count")
        #expect(whole.issue.code == "too-costly")

        // The first second precedes all versions, and the last follows them.
        let drawn: [Int] = (0..<10).map { _ in Int.random(in: 2..<450, using: &chance) }
        for second in [1] + drawn + [100_000] {
            let (start, end): (String, String) = (time(second), time(second + 5))
            let during: [Version] = current(all, from: start, through: end)
            let cases: [(query: String, expected: [Version])] = [
                ("&_at=\(start)Z", current(all, from: start, through: start)),
                ("&_at=ge\(start)Z&_at=le\(end)Z", during),
                ("&_at=gt\(time(second - 1))Z&_at=lt\(time(second + 6))Z", during),
                ("&_since=\(start)Z&_at=le\(end)Z", during.filter { $0.time >= start }),
            ]
            for (query, expected) in cases {
                let found: [Version] = try await versions(query, admin)
                #expect(found == expected, "\(query)")
                let shown: [Version] = try await versions(query, confined)
                let allowed: [Version] = expected.filter { visible.contains($0.etag) }
                #expect(shown == allowed, "\(query)")
                let counted: FHIRReply = try await admin.get("\(path)?_summary=count\(query)")
                let total: JSONValue = .number(String(expected.count))
                #expect(counted.body["total"] == total, "\(query): \(counted.issue)")
            }
        }

        // These take several pages.
        let middle: String = all[all.count / 2].time
        let older: [Version] = try await versions("&_at=le\(middle)Z", admin)
        #expect(older == current(all, from: "", through: middle))
        let newer: [Version] = try await versions("&_at=ge\(middle)Z", admin)
        #expect(newer == current(all, from: middle, through: "9999"))

        let recent: FHIRReply = try await admin.get("\(path)?_summary=count&_since=\(all[2].time)Z")
        let three: JSONValue = .number("3")
        #expect(recent.body["total"] == three)
    }
}
