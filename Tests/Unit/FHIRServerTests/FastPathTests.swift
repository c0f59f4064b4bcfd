import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Sends the same seeded requests to two servers, of which one can take no fast path through stored text
/// (docs/decisions/0056-one-pass-requests.md). Responses, audit events and stored records must be equal.
@Suite struct FastPathTests {
    /// With separate bases, the other services get the patient's facts from PDS's base.
    @Test(arguments: [(1, .shared), (2, .shared), (3, .separate)] as [(UInt64, ServiceLayout)])
    func fastPathsChangeNoResponseAuditEventOrRecord(seed: UInt64, layout: ServiceLayout)
        async throws
    {
        let fast: Transcript = try await Self.run(seed, layout, isFast: true)
        let general: Transcript = try await Self.run(seed, layout, isFast: false)
        #expect(fast.differences(from: general) == [:])
        // Servers that refused everything would agree too.
        for kind in FastPathVisit.kinds { #expect(fast.succeeded.contains(kind), "\(kind)") }
        #expect(fast.statuses.isSuperset(of: [200, 201, 403, 404]), "\(fast.statuses)")
        #expect(fast.statuses.allSatisfy { $0 < 500 }, "\(fast.statuses)")

        // So would two servers that took the same paths.
        #expect(fast.splicedViews > 0 && general.splicedViews == 0)
    }

    #if DEBUG
        /// The record policy checks the stored text, and the response is that text. Only the lookup of the patients
        /// with notices parses it.
        @Test(arguments: [true, false]) func onlyTheFastServerParsesOnceForARead(isFast: Bool)
            async throws
        {
            try await TestRecordService.$avoidsFastPaths.withValue(!isFast) {
                try await withServices(.shared) { admin, _, _ in
                    try await admin.store("Observation/o 'status':'final'")
                    let parsed = Count()
                    let reply: FHIRReply = try await ParseObserver.$current.withValue({ json in
                        guard json["resourceType"] == "Observation" else { return }
                        parsed.value.add(1, ordering: .relaxed)
                    }) { try await admin.with("system/*.rs").get("Observation/o") }
                    // The client has parsed the response.
                    let byServer: Int = parsed.value.load(ordering: .relaxed) - 1
                    #expect(
                        reply.status == 200 && (isFast ? byServer == 1 : byServer > 1),
                        "\(byServer)")
                }
            }
        }

        /// The record policy and the audit log check the stored text of each match, and the response has that text.
        @Test(arguments: [true, false]) func onlyTheFastServerParsesNoMatch(isFast: Bool)
            async throws
        {
            try await TestRecordService.$avoidsFastPaths.withValue(!isFast) {
                try await withAccess(storing: [Self.searched]) { admin, gatekeeper in
                    gatekeeper.state.withLock { ($0.audits, $0.policy) = (true, .enforced) }
                    for query in [
                        "Observation?status=final", "Patient?_revinclude=Encounter:subject",
                    ] {
                        let parsed = Count()
                        let reply: FHIRReply = try await ParseObserver.$current.withValue({ json in
                            let type: String = json["resourceType"]?.string ?? ""
                            guard type == "Observation" || type == "Encounter" else { return }
                            parsed.value.add(1, ordering: .relaxed)
                        }) { try await admin.with("system/*.rs").get(query) }
                        let count: Int = parsed.value.load(ordering: .relaxed)
                        #expect(reply.status == 200 && reply.entries.count >= 2, "\(query)")
                        #expect((count == 0) == isFast, "\(query): \(count)")
                    }
                }
            }
        }
    #endif

    /// The Observations that are `final`, and the Encounter, need no tree.
    private static let searched: String = """
        Patient/ada 'address':[{'city':'York'}]
        Patient/ben 'meta':{'security':[{'code':'R'}]},'address':[{'city':'Leeds'}]
        Encounter/e 'subject':{'reference':'Patient/ada'}
        Observation/a 'status':'final','subject':{'reference':'Patient/ada'},'valueQuantity':{'value':1.50}
        Observation/b 'status':'final','subject':{'reference':'Patient/ben'},'meta':{'source':'Zoë'}
        Observation/c 'subject':{'reference':'Patient/ada'},'meta':{'security':[{'code':'R'}]}
        Observation/d 'subject':{'reference':'Patient/ada'},'focus':[{'reference':'Patient/ben'}]
        Observation/e 'subject':{'reference':'Patient/ada'},'performer':[{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}}]
        Observation/f 'subject':{'reference':'#c'},'contained':[{'resourceType':'Patient','id':'c','meta':{'security':[{'code':'R'}]},'address':[{'city':'Leeds'}]}]
        Observation/g 'encounter':{'reference':'Encounter/e'}
        RelatedPerson/r 'patient':{'reference':'Patient/ben'},'address':[{'city':'Leeds'}],'identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000026'}]
        Provenance/p 'target':[{'reference':'Observation/a'}]
        """

    @Test(arguments: [nil, 4] as [Int?])
    func storedTextChangesNoSearchsetOrAuditEvent(partitions: Int?) async throws {
        let fast: Transcript = try await Self.search(partitions: partitions, isFast: true)
        let general: Transcript = try await Self.search(partitions: partitions, isFast: false)
        #expect(fast.differences(from: general) == [:])
        #expect(fast.statuses == [200])
    }

    private static func search(partitions: Int?, isFast: Bool) async throws -> Transcript {
        let queries: [String] = [
            "Observation", "Observation?patient=ada", "Observation?_sort=-_id", "RelatedPerson",
            "Observation?_include=Observation:subject", "Observation?_elements=status",
            "Observation?_summary=true", "Observation?_pretty=true", "Patient", "Provenance",
            "Patient?_revinclude=Observation:subject", "Patient?_revinclude=*",
            "Patient/ada/$everything",
        ]
        let result = Mutex(Transcript())
        try await TestPartitions.$count.withValue(partitions) {
            try await TestRecordService.$avoidsFastPaths.withValue(!isFast) {
                try await withAccess(storing: [Self.searched]) { admin, gatekeeper in
                    gatekeeper.state.withLock { ($0.audits, $0.policy) = (true, .enforced) }
                    let callers: [FHIRClient] = [
                        admin, admin.with("system/*.rs"), admin.with("user/*.rs"), admin.ada,
                        admin.with("user/*.rs spine/restricted"),
                    ]
                    for caller in callers {
                        for query in queries {
                            let reply: FHIRReply = try await caller.get(query)
                            let events: [FHIRAuditEvent] = gatekeeper.state.withLock { state in
                                defer { state.events = [] }
                                return state.events
                            }
                            result.withLock { $0.add(.search, reply, events) }
                        }
                    }
                }
            }
        }
        return result.withLock { $0 }
    }

    @Test func theComparisonFindsAPlantedDifferenceAndNoOther() async throws {
        let general: Transcript = try await Self.run(1, .shared, isFast: false, rounds: 1)
        for part in Transcript.Part.allCases {
            let fast: Transcript = try await Self.run(
                1, .shared, isFast: true, rounds: 1, planting: part)
            #expect(Array(fast.differences(from: general).keys) == [part])
        }
    }

    private static func run(
        _ seed: UInt64, _ layout: ServiceLayout, isFast: Bool, rounds: Int = 8,
        planting planted: Transcript.Part? = nil
    ) async throws -> Transcript {
        let result = Mutex(Transcript())
        let spliced = Count()
        func watch(_ settings: inout FHIRServerSettings) {
            settings.facades = settings.facades.map { WatchedFacade(inner: $0, spliced: spliced) }
        }
        try await TestRecordService.$avoidsFastPaths.withValue(!isFast) {
            try await withServices(layout, watch) { admin, gatekeeper, bases in
                gatekeeper.state.withLock { $0.audits = true }
                let stores: [TestRecordService] =
                    [admin.service] + (layout == .shared ? [] : bases.stores)
                var visit = FastPathVisit(admin: admin, seed: seed)
                var transcript = Transcript()
                for number in FastPathVisit.numbers.dropLast() {
                    try await visit.eps.register(number)
                }
                for round in 0..<rounds {
                    for kind in FastPathVisit.kinds {
                        var reply: FHIRReply = try await visit.send(kind, round: round)
                        var events: [FHIRAuditEvent] = gatekeeper.state.withLock { state in
                            defer { state.events = [] }
                            return state.events
                        }
                        if kind == .retrieve { plant(planted, in: &reply, &events) }
                        transcript.add(kind, reply, events)
                    }
                    try await bases.settleExceptions(admin)
                }
                try await admin.store("Basic/b 'created':'2020-01-0\(planted == .record ? 2 : 1)'")
                for store in stores { try transcript.add(resourcesOf: store.reader(), isFast) }
                transcript.splicedViews = spliced.value.load(ordering: .relaxed)
                result.withLock { $0 = transcript }
            }
        }
        return result.withLock { $0 }
    }

    /// Changes one digit of a response, or drops the patient from the use of a record in an audit event.
    private static func plant(
        _ part: Transcript.Part?, in reply: inout FHIRReply, _ events: inout [FHIRAuditEvent]
    ) {
        let number: String = FastPathVisit.numbers[0]
        if part == .response, let found = reply.text.firstRange(of: Bytes(number.utf8)) {
            reply.text[found.lowerBound] ^= 1
        } else if part == .auditEvent, !events.isEmpty {
            events[0].uses[Bytes("Patient/\(number)".utf8)]?.patients = []
        }
    }

}

private final class Count: Sendable {
    let value = Atomic<Int>(0)
}

/// Counts the patients that a facade gives as text, without a tree. A searchset is always text.
private struct WatchedFacade: FHIRFacade {
    let inner: any FHIRFacade
    let spliced: Count

    var mount: String { inner.mount }
    var base: String { inner.base }
    var service: RecordOwner { inner.service }
    var contentType: String { inner.contentType }
    var openAPI: JSONValue { inner.openAPI }

    func response(for error: any Error) -> FacadeResponse { inner.response(for: error) }

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        var operation: FacadeOperation = try inner.operation(for: request)
        operation.prepare = { [prepare = operation.prepare] in
            let handler: FacadeOperation.Handler = try prepare()
            return { store, body in
                let response: FacadeResponse = try await handler(store, body)
                if request.path.first == "Patient", request.path.count == 2,
                    Mirror(reflecting: response).descendant("content", "text") != nil
                {
                    spliced.value.add(1, ordering: .relaxed)
                }
                return response
            }
        }
        return operation
    }
}

private struct Transcript: Sendable {
    enum Part: CaseIterable { case response, auditEvent, record }

    private var lines: [Part: [String]] = [:]
    var statuses: Set<Int> = []
    var succeeded: Set<FastPathVisit.Kind> = []
    var splicedViews: Int = 0

    /// The first lines of each part that differ.
    func differences(from other: Transcript) -> [Part: [String]] {
        var found: [Part: [String]] = [:]
        for part in Part.allCases {
            let (own, others) = (lines[part, default: []], other.lines[part, default: []])
            found[part] = zip(own + ["the end"], others + ["the end"]).first(where: !=).map {
                [$0.0, $0.1]
            }
        }
        return found
    }

    mutating func add(_ kind: FastPathVisit.Kind, _ reply: FHIRReply, _ events: [FHIRAuditEvent]) {
        statuses.insert(reply.status)
        if reply.status < 300 { succeeded.insert(kind) }
        let headers: [String] = reply.headers.filter { $0.name != .date }.map(\.description)
            .sorted()
        lines[.response, default: []].append(
            Self.masked("\(kind) \(reply.status) \(headers)".utf8 + reply.text))
        for var event in events {
            let uses: [String] = event.uses.map { key, use in
                var bare: RecordUse = use
                bare.patients = []
                return Self.masked(key + " \(bare) \(use.patients.sorted())".utf8)
            }
            let resources: [String] = event.resources.map { Self.masked(Bytes($0.utf8)) }
            (event.uses, event.resources) = ([:], [])
            lines[.auditEvent, default: []].append(
                "\(kind) \(event) \(resources.sorted()) \(uses.sorted())")
        }
    }

    /// It also compares the entry that each write has sent with the one that the stored text gives.
    mutating func add(resourcesOf reader: RecordReader, _ areCompact: Bool) throws {
        let definition = try #require(
            IndexDefinition(decoding: try reader.derivedDefinition() ?? [], .nhs))
        var stored: [String] = []
        for record in try reader.range(RangeRequest(range: .everything)).records {
            let key = String(decoding: record.key, as: UTF8.self)
            if key.hasPrefix("$exceptions/list/") { stored.append(key) }
            guard !key.hasPrefix("$") else { continue }
            #expect(areCompact || CompactJSON(record.value) == nil, "\(key)")
            let tree: JSONValue = try JSONParser.parse(record.value)
            #expect(
                try reader.derivedTerms(of: record.key)
                    == definition.terms(of: tree.object, key: record.key).terms, "\(key)")
            stored.append(
                Self.masked(
                    record.key + " \(record.modRevision) \(record.terms) ".utf8 + tree.serialized())
            )
        }
        lines[.record, default: []] += stored.sorted()
    }

    /// Without the words that a server draws or reads from its clock: UUIDs, ids of PDS's list items, hashes and times.
    private static func masked(_ text: Bytes) -> String {
        var (result, word) = (Bytes(), Bytes())
        func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }
        for byte in text + [0x20] {
            if isDigit(byte) || (0x61...0x66).contains(byte | 0x20) || "-:.TZ".utf8.contains(byte) {
                word.append(byte)
                continue
            }
            // An NHS number is shorter.
            result +=
                word.count >= 12 && word.contains(where: isDigit) ? [0x2A] : word
            result.append(byte)
            word = []
        }
        return String(decoding: result, as: UTF8.self)
    }
}
