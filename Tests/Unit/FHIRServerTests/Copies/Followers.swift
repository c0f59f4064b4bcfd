import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import NHSRecords
import Logging
import Testing

/// Resources by `Type/id`, as text. Marks are left out, because they are no changes.
struct Copy: Equatable {
    private(set) var texts: [String: String] = [:]

    init(_ resources: [JSONValue] = []) { for resource in resources { store(resource) } }

    /// The matches of a search.
    init(searching url: String, as client: FHIRClient) async throws {
        var next: String? = url.replacing("|", with: "%7C")
        while let page = next {
            let reply = try await client.get(page)
            try #require(reply.status == 200, "\(page): \(reply.issue)")
            for entry in reply.entries where entry["search"]?["mode"] == "match" {
                store(entry["resource"] ?? .null)
            }
            next = reply.link("next")
        }
    }

    static func name(of resource: JSONValue) -> String {
        "\(resource["resourceType"]?.string ?? "")/\(resource["id"]?.string ?? "")"
    }

    mutating func store(_ resource: JSONValue) {
        var (tree, meta) = (resource.object ?? JSONObject(), resource["meta"]?.object)
        meta?["tag"] = nil
        tree["meta"] = meta.map(JSONValue.object)
        texts[Self.name(of: resource)] = String(
            decoding: JSONValue.object(tree).serialized(), as: UTF8.self)
    }

    mutating func remove(_ name: String) { texts[name] = nil }

    func only(_ type: Substring) -> Copy {
        var some = self
        some.texts = texts.filter { $0.key.hasPrefix(type + "/") }
        return some
    }

    func differences(from right: Copy) -> [String] {
        Set(texts.keys).union(right.texts.keys).sorted().compactMap { name in
            if texts[name] == right.texts[name] { return nil }
            return texts[name] == nil
                ? "lacks \(name)" : right.texts[name] == nil ? "keeps \(name)" : "outdated \(name)"
        }
    }
}

/// Keeps a copy from incremental exports.
struct ExportFollower {
    struct Increment {
        var time: String
        var resources: [JSONValue]
        var removed: [String]
    }

    let client: FHIRClient
    /// The kick-off URL, which has a query.
    let url: String
    private(set) var copy = Copy()
    private var since: String?

    init(_ client: FHIRClient, _ url: String) { (self.client, self.url) = (client, url) }

    /// - Returns: nil if the server refuses, because it no longer has the past.
    func export(since: String?) async throws -> Increment? {
        let query = url.replacing("|", with: "%7C") + (since.map { "&_since=\($0)" } ?? "")
        let reply = try await client.get(query, FHIRClient.respondAsync)
        if reply.status == 410, reply.says("without _since") { return nil }
        try #require(reply.status == 202, "\(query): \(reply.issue)")
        let status = try #require(reply.headers[.contentLocation])
        let increment = Increment(
            time: try #require(try await client.get(status).body["transactionTime"]?.string),
            resources: try await client.lines(status),
            removed: try await (since == nil ? [] : client.lines(status, "deleted")).compactMap {
                $0.items("entry").first?["request"]?["url"]?.string
            })
        #expect(try await client.delete(status).status == 202)
        return increment
    }

    /// - Returns: nil if it had to start again with a full export.
    @discardableResult mutating func catchUp() async throws -> Increment? {
        guard let increment = try await export(since: since) else {
            (copy, since) = (Copy(), nil)
            try await catchUp()
            return nil
        }
        for resource in increment.resources { copy.store(resource) }
        for name in increment.removed { copy.remove(name) }
        since = increment.time
        return increment
    }
}

/// Keeps a copy from the notifications of a Subscription.
struct NotifiedFollower {
    private static let backport =
        "http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport"

    let client: FHIRClient
    let id: String
    let filter: String
    private(set) var copy = Copy()
    private let bases: TestBases
    private let receiver = MockReceiver()
    private var workers: [SubscriptionWorker] = []
    private var now = ContinuousClock.now

    init(_ client: FHIRClient, _ filter: String, id: String, in bases: TestBases) async throws {
        (self.client, self.filter, self.id, self.bases) = (client, filter, id, bases)
        try await subscribe("requested")
        changeLeaders()
    }

    private mutating func subscribe(_ status: String) async throws {
        let reply = try await client.run(
            "PUT \(bases.records)Subscription/\(id) {'resourceType':'Subscription','id':'\(id)','status':'\(status)','reason':'copy',"
                + "'criteria':'urn:spine:topic:changes','_criteria':{'extension':[{'url':'\(Self.backport)-filter-criteria','valueString':'\(filter)'}]},"
                + "'channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/fhir+json',"
                + "'_payload':{'extension':[{'url':'\(Self.backport)-payload-content','valueCode':'full-resource'}]}}}"
        )
        try #require(reply.status / 100 == 2, "\(filter): \(reply.issue)")
        copy = try await Copy(searching: bases.records + filter, as: client)
    }

    /// New workers know only what the old ones have stored.
    mutating func changeLeaders() {
        workers = bases.replicas.map { records, settings in
            SubscriptionWorker(
                id: id, records: records, settings: settings, client: receiver,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        }
    }

    /// Lets each partition's worker take some steps.
    ///
    /// - Returns: whether all of them wait.
    @discardableResult mutating func receive(steps: Int) async throws -> Bool {
        now += .seconds(61)
        var (isIdle, now) = (true, now)
        for (index, (records, settings)) in bases.replicas.enumerated() {
            try await Database(records: records, settings: settings.database).replica
                .adoptSubscriptions()
            var left = steps
            while left > 0, try await workers[index].step(now: { [now] in now }) == .proceed {
                left -= 1
            }
            isIdle = isIdle && left > 0
        }
        for request in receiver.take() {
            for entry in try JSONParser.parse(request.body).items("entry").dropFirst() {
                if entry["request"]?["method"] == "DELETE" {
                    copy.remove(try #require(entry["request"]?["url"]?.string))
                } else {
                    copy.store(try #require(entry["resource"]))
                }
            }
        }
        return isIdle
    }

    /// - Returns: false if the Subscription reported a loss, so that it had to start again with a search.
    mutating func catchUp() async throws -> Bool {
        for _ in 0..<2 { try #require(try await receive(steps: 1_000), "a worker never waits") }
        let stored = try await client.get("\(bases.records)Subscription/\(id)").body
        guard stored["status"] == "error" else { return true }
        try #require(stored["error"]?.string?.contains("Catch up") == true, "\(stored)")
        try await subscribe("off")
        try await subscribe("requested")
        return false
    }
}
