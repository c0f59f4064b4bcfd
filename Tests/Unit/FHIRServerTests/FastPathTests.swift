import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Sends the same seeded requests to two servers, of which one can take no fast path through stored text
/// (docs/decisions/0056-one-pass-requests.md). Responses, audit events and stored records must be equal.
@Suite struct FastPathTests {
    @Test(arguments: 1...3 as ClosedRange<UInt64>)
    func fastPathsChangeNoResponseAuditEventOrRecord(seed: UInt64) async throws {
        let fast: Transcript = try await Self.run(seed, isFast: true)
        let general: Transcript = try await Self.run(seed, isFast: false)
        for (one, other) in zip(fast.lines, general.lines) { try #require(one == other) }
        #expect(fast.lines.count == general.lines.count)
        // Servers that refused everything would agree too.
        for kind in Visit.kinds { #expect(fast.succeeded.contains(kind), "\(kind)") }
        #expect(fast.statuses.isSuperset(of: [200, 201, 403, 404]), "\(fast.statuses)")
        #expect(fast.statuses.allSatisfy { $0 < 500 }, "\(fast.statuses)")
    }

    private static func run(_ seed: UInt64, isFast: Bool) async throws -> Transcript {
        let result = Mutex(Transcript())
        try await TestRecordService.$avoidsFastPaths.withValue(!isFast) {
            try await withServices(.shared) { admin, gatekeeper, bases in
                gatekeeper.state.withLock { $0.audits = true }
                var visit = Visit(admin: admin, chance: SeededGenerator(seed: seed))
                var transcript = Transcript()
                for number in Visit.numbers.dropLast() { try await visit.eps.register(number) }
                for round in 0..<8 {
                    for kind in Visit.kinds {
                        let reply: FHIRReply = try await visit.send(kind, round: round)
                        transcript.add(
                            kind, reply,
                            gatekeeper.state.withLock { state in
                                defer { state.events = [] }
                                return state.events
                            })
                    }
                    try await bases.settleExceptions(admin)
                }
                try transcript.add(resourcesOf: admin.service.reader(), areCompact: isFast)
                result.withLock { $0 = transcript }
            }
        }
        return result.withLock { $0 }
    }
}

private struct Transcript: Sendable {
    var lines: [String] = []
    var statuses: Set<Int> = []
    var succeeded: Set<Visit.Kind> = []

    mutating func add(_ kind: Visit.Kind, _ reply: FHIRReply, _ events: [FHIRAuditEvent]) {
        statuses.insert(reply.status)
        if reply.status < 300 { succeeded.insert(kind) }
        let headers: [String] = reply.headers.filter { $0.name != .date }.map(\.description)
            .sorted()
        lines.append(Self.masked("\(kind) \(reply.status) \(headers)".utf8 + reply.text))
        for var event in events {
            let uses: [String] = event.uses.map { key, use in
                var bare: RecordUse = use
                bare.patients = []
                return Self.masked(key + " \(bare) \(use.patients.sorted())".utf8)
            }
            let resources: [String] = event.resources.map { Self.masked(Bytes($0.utf8)) }
            (event.uses, event.resources) = ([:], [])
            lines.append("\(kind) \(event) \(resources.sorted()) \(uses.sorted())")
        }
    }

    /// It also compares the entry that each write has sent with the one that the stored text gives.
    mutating func add(resourcesOf reader: RecordReader, areCompact: Bool) throws {
        let definition = try #require(
            IndexDefinition(decoding: try reader.derivedDefinition() ?? []))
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
        lines += stored.sorted()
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

/// Draws the requests.
private struct Visit {
    enum Kind: CaseIterable {
        case register, observe, read, readOther, search, retrieve, trace, update, order, release,
            track, exceptions
    }

    static let kinds: [Kind] = Kind.allCases
    /// The last is never registered.
    static let numbers: [String] = [
        "9991000003", "9990000018", "9990000026", "9990000034", "9990000042",
    ]
    private static let pds: String = FHIRClient.origin + "/personal-demographics/FHIR/R4/Patient"
    private static let details: [String] = [
        "", ",'meta/security':[{'code':'R'}]", ",'meta/security':[{'code':'V'}]",
        ",'deceasedBoolean':true",
        ",'name/0/family':'Ó Dálaigh'", ",'maritalStatus':{'text':'m'},'telecom':null",
        ",'identifier':[{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000042'}]",
        ",'contact/0/organization':{'reference':'Patient/9991000003'}",
        ",'link':[{'type':'replaced-by','other':{'reference':'Patient/9991000003'}}]",
    ]
    private static let observations: [String] = [
        "", ",'meta':{'security':[{'code':'R'}]}", ",'meta':{'tag':[{'code':'security'}]}",
        ",'contained':[{'resourceType':'Patient','id':'c','meta':{'security':[{'code':'R'}]},'address':[{'city':'Leeds'}]}]",
    ]

    let admin: FHIRClient
    var chance: SeededGenerator
    var eps: PrescriptionClient { PrescriptionClient(admin: admin) }

    private mutating func any<Element>(_ elements: [Element]) -> Element {
        elements[Int.random(in: elements.indices, using: &chance)]
    }

    /// The first round has an ordinary patient and an administrator, so that each kind succeeds once.
    mutating func send(_ kind: Kind, round: Int) async throws -> FHIRReply {
        let number: String = round == 0 ? Self.numbers[0] : any(Self.numbers)
        let callers: [FHIRClient] = [
            admin, admin, admin.with("system/*.rs spine/restricted"), admin.with("system/Basic.rs"),
            admin.with("patient/*.rs", patient: any(Self.numbers)),
        ]
        let caller: FHIRClient = round == 0 ? admin : any(callers)
        let worker: FHIRClient = admin.with("spine/pds.worker")
        let id: String =
            "00000000-0000-4000-8000-\(Int.random(in: 100_000_000_000...999_999_999_999, using: &chance))"
        var headers: [String: String] = ["X-Request-ID": id]
        switch kind {
        case .register:
            let other: String = any(Array(Self.numbers[1...3]))
            let version: String? = try await admin.get("Patient/\(other)").etag
            let body = try PrescriptionClient.record(
                other, at: "FA001", round == 0 ? "" : any(Self.details))
            return try await admin.send(
                .put, "Patient/\(other)", version.map { ["If-Match": $0] } ?? [:], bytes: body)
        case .observe:
            let text: String = observationText(
                "o\(round)", of: number, round == 0 ? "" : any(Self.observations))
            return try await admin.run("PUT Observation/o\(round) \(text)")
        case .read:
            return try await (round == 1 ? callers[3] : caller).get(
                "Patient/\(round == 2 ? Self.numbers[4] : number)")
        case .readOther:
            return try await caller.get("Observation/o\(round == 3 ? 9 : any(Array(0...round)))")
        case .search:
            return try await caller.get(
                any([
                    "Patient?family=okafor",
                    "Observation?patient=\(number)&_include=Observation:patient",
                    "Patient/\(number)/_history",
                ]))
        case .retrieve: return try await worker.get("\(Self.pds)/\(number)", headers)
        case .trace:
            return try await worker.get("\(Self.pds)?family=Okafor&birthdate=eq1930-01-01", headers)
        case .update:
            headers["If-Match"] = try await admin.get("Patient/\(number)").etag
            headers["Content-Type"] = "application/json-patch+json"
            let patch = try RuleRequest(["patch replace /gender '\(any(["male", "female"]))'"], [:])
            return try await worker.send(
                .patch, "\(Self.pds)/\(number)", headers, bytes: patch.body)
        case .order: return try await eps.send("nominated", round, for: number, requestID: id)
        case .release: return try await eps.send("release", any(Array(0...round)), requestID: id)
        case .track:
            return try await eps.admin.with("spine/eps.tracker").get(
                "\(FHIRClient.origin)/clinical-prescription-tracker/RequestGroup?nhsNumber=\(number)",
                headers)
        case .exceptions: return try await eps.exceptionPage("Y99999")
        }
    }
}
