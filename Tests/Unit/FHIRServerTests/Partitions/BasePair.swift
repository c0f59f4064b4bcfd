import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Synchronization
import Testing

/// A plain base and a partitioned one, which get the same requests.
struct BasePair {
    let plain, split: FHIRClient
    let gatekeepers: [TestGatekeeper]

    static func with(
        partitions: Int,
        _ change: @escaping @Sendable (inout FHIRServerSettings) -> Void = { _ in },
        _ test: @Sendable (BasePair) async throws -> Void
    ) async throws {
        @Sendable func configure(_ settings: inout FHIRServerSettings) {
            settings.baseURL = FHIRClient.base
            change(&settings)
        }
        try await withAccess(storing: [], configure) { plain, first in
            try await TestPartitions.$count.withValue(partitions) {
                try await withAccess(storing: [], configure) { split, second in
                    for gatekeeper in [first, second] {
                        gatekeeper.state.withLock { $0.audits = true }
                    }
                    try await test(
                        BasePair(plain: plain, split: split, gatekeepers: [first, second]))
                }
            }
        }
    }

    func asPatient(_ id: String) -> BasePair {
        BasePair(
            plain: plain.with("patient/*.cruds", patient: id),
            split: split.with("patient/*.cruds", patient: id), gatekeepers: gatekeepers)
    }

    /// A line of `FHIRClient.store` as a request.
    static func put(_ line: String) -> String {
        let path = line.prefix { $0 != " " }
        let parts = path.split(separator: "/")
        return path == "DELETE"
            ? line
            : "PUT \(path) {'resourceType':'\(parts[0])','id':'\(parts[1])',\(line.dropFirst(path.count))}"
    }

    /// - Returns: whether it succeeded.
    @discardableResult func write(_ request: String) async throws -> Bool {
        let reply = try await split.run(request)
        let expected = try await plain.run(request)
        #expect(Self.lines(reply) == Self.lines(expected), "\(request): \(reply.issue)")
        return reply.status < 300
    }

    /// Compares all pages or files, and what the audit log says of them.
    ///
    /// - Returns: the number of resources.
    @discardableResult func read(_ request: String, isOrdered: Bool = true) async throws -> Int {
        var results: [(lines: [String], audited: Set<String>)] = []
        for (client, gatekeeper) in zip([plain, split], gatekeepers) {
            _ = gatekeeper.takeEvents()
            var reply = try await client.run(request)
            var lines = Self.lines(reply)
            while let next = reply.link("next") {
                reply = try await client.get(next)
                lines += Self.lines(reply)
            }
            if !isOrdered {
                lines =
                    lines.filter { !$0.hasPrefix("+") }.sorted()
                    + Set(lines.filter { $0.hasPrefix("+") }).sorted()
            }
            if reply.status == 202, let status = reply.headers[.contentLocation] {
                lines = try await client.lines(status).map(Self.text).sorted()
            }
            results.append(
                (
                    lines,
                    Set(
                        gatekeeper.takeEvents().flatMap {
                            $0.split(separator: " ").map(String.init)
                        })
                ))
        }
        let (expected, found) = (results[0], results[1])
        let differing = found.lines.difference(from: expected.lines).prefix(3).map {
            "\($0)".prefix(160)
        }
        #expect(differing == [], "\(request) as \(plain.authorization ?? "")")
        // A chain that selects many patients may select few in one partition, which then names them.
        let isChain = request.contains("Patient.")
        #expect(
            found.audited.symmetricDifference(expected.audited).filter {
                !isChain || $0.first != "@" || expected.audited.contains($0)
            } == [],
            "\(request) as \(plain.authorization ?? "")")
        return expected.lines.count { $0.contains("resourceType") }
    }

    /// Without versions and times. Included resources have no order.
    private static func lines(_ reply: FHIRReply) -> [String] {
        guard reply.body["resourceType"] == "Bundle" else {
            return ["\(reply.status) \(reply.issue.code ?? text(reply.body))"]
        }
        let entries: [String] = reply.entries.map {
            ($0["search"]?["mode"] == "include" ? "+" : "")
                + ($0["response"]?["status"]?.string ?? "")
                + text($0["resource"] ?? $0["request"] ?? .null)
        }
        return ["total " + text(reply.body["total"] ?? .null)]
            + entries.filter { !$0.hasPrefix("+") } + entries.filter { $0.hasPrefix("+") }.sorted()
    }

    private static func text(_ json: JSONValue) -> String {
        var object = json.object
        object?["meta"] = json["meta"]?["tag"]
        return String(decoding: (object.map(JSONValue.object) ?? json).serialized(), as: UTF8.self)
    }
}
