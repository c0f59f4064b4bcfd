import FHIRDatabase
import FHIRServer
import JSON
import Primitives
import Testing

/// A base whose records are corrected at random: allergies, relatives and letters of five patients, and a Group.
struct CopiedBase {
    enum Layout: CaseIterable, Sendable {
        case plain, partitioned
        /// PDS is in another base.
        case following, followingPartitioned

        var services: ServiceLayout {
            self == .following ? .separate : self == .followingPartitioned ? .partitioned : .shared
        }
    }

    static let numbers = ["9000000009", "9000000017", "9000000025", "9000000033", "9000000041"]
    static let system = "https://fhir.nhs.uk/Id/nhs-number"
    private static let restricted =
        "{'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'R'}]}"

    let admin: FHIRClient
    let bases: TestBases
    var random: SeededGenerator
    /// The requests that have succeeded.
    private(set) var story: [String] = []
    /// By source. The server may have refused some.
    private var merges: [String: String] = [:]

    var url: String { bases.records }

    static func run(
        _ layout: Layout, seed: Int, _ test: @Sendable (inout CopiedBase) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(layout == .partitioned ? 4 : nil) {
            try await withServices(layout.services) {
                $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
                // Exports then take many chunks.
                if seed % 2 == 1 { $0.limits.exportChunkWorkMax = 200 }
            } _: { admin, _, bases in
                for (store, _) in admin.replicas + bases.replicas { store.expungeInPlace() }
                var base = CopiedBase(
                    admin: admin, bases: bases, random: SeededGenerator(seed: UInt64(seed)))
                try await base.populate()
                try await test(&base)
            }
        }
    }

    private mutating func populate() async throws {
        for number in Self.numbers { try await register(number) }
        for index in 0..<3 { try await put("Practitioner/gp\(index)", "'active':true") }
        try await writeGroup()
        for _ in 0..<12 { try await writeRecord() }
    }

    mutating func pick<Value>(_ values: [Value]) -> Value { values.randomElement(using: &random)! }

    mutating func step() async throws {
        let (number, other) = (pick(Self.numbers), pick(Self.numbers))
        let patient = "Patient/\(number)"
        switch Int.random(in: 0..<20, using: &random) {
        case 0..<6: try await writeRecord()
        case 6: try await send("DELETE \(url)\(record())")
        case 7: try await expunge(url + pick([record(), record(), shared()]))
        case 8..<11: try await merge(number, into: other)
        case 11, 12: try await unmerge(pick(merges.isEmpty ? [number] : merges.keys.sorted()))
        case 13, 14: try await label(patient, "add")
        case 15:
            try await label(pick([patient, patient, url + record()]), pick(["add", "delete"]))
        case 16: try await writeGroup()
        case 17: try await send("DELETE \(patient)")
        case 18: try await register(number)
        default: try await pick([true, false, false]) ? expunge(patient) : label(patient, "delete")
        }
    }

    /// The server may refuse a request, as it does a merge of a deleted Patient.
    @discardableResult mutating func send(_ line: String) async throws -> Bool {
        let reply = try await admin.run(line)
        try #require(reply.status < 500, "\(line): \(reply.issue)")
        if reply.status < 300 { story.append(line.replacing(url, with: "")) }
        return reply.status < 300
    }

    mutating func put(_ path: String, _ members: String, in base: String? = nil) async throws {
        let names = path.split(separator: "/")
        try await send(
            "PUT \(base ?? url)\(path) {'resourceType':'\(names[0])','id':'\(names[1])',\(members)}"
        )
    }

    mutating func merge(_ source: String, into target: String) async throws {
        if try await link("merge", source, target) { merges[source] = target }
    }

    mutating func unmerge(_ source: String) async throws {
        guard let target = merges[source], try await link("unmerge", source, target) else { return }
        merges[source] = nil
    }

    private mutating func link(_ verb: String, _ source: String, _ target: String) async throws
        -> Bool
    {
        try await send(
            "POST Patient/$\(verb)?source-patient=Patient/\(source)&target-patient=Patient/\(target)"
        )
    }

    mutating func label(_ path: String, _ verb: String) async throws {
        try await send(
            "POST \(path)/$meta-\(verb) {'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':\(Self.restricted)}]}"
        )
    }

    mutating func expunge(_ path: String) async throws {
        let reply = try await admin.with("system/*.cruds spine/expunge").run(
            "POST \(path)/$expunge")
        try #require(reply.status < 500, "\(path): \(reply.issue)")
        guard reply.status == 200 else { return }
        story.append("expunge \(path)")
    }

    private mutating func register(_ number: String) async throws {
        let link: String? = merges[number].map {
            ",'active':false,'link':[{'type':'replaced-by','other':{'reference':'Patient/\($0)'}}]"
        }
        try await put(
            "Patient/\(number)",
            "'identifier':[{'system':'\(Self.system)','value':'\(number)'}],'address':[{'city':'\(pick(["Leeds", "York"]))'}]\(link ?? "")",
            in: "")
    }

    private mutating func writeGroup() async throws {
        let members: [String] = Self.numbers.shuffled(using: &random).prefix(2).map {
            "{'entity':{'reference':'Patient/\($0)'}}"
        }
        try await put(
            "Group/g", "'type':'person','actual':true,'member':[\(members.joined(separator: ","))]")
    }

    private mutating func record() -> String {
        let (type, count) = pick([
            ("AllergyIntolerance", 8), ("AllergyIntolerance", 8), ("AllergyIntolerance", 8),
            ("RelatedPerson", 2), ("DocumentReference", 2),
        ])
        return "\(type)/\(type.prefix(1).lowercased())\(pick(Array(0..<count)))"
    }

    private mutating func shared() -> String {
        pick(["Binary/b", "Practitioner/gp"]) + pick(["0", "1", "2"])
    }

    /// A record that exists is mostly refiled.
    private mutating func writeRecord() async throws {
        let (path, number) = (record(), pick(Self.numbers))
        let patient: String = pick([
            "{'reference':'Patient/\(number)'}",
            "{'identifier':{'system':'\(Self.system)','value':'\(number)'}}",
        ])
        switch path.prefix(1) {
        case "A":
            try await put(
                path,
                "'patient':\(patient),'code':{'coding':[{'code':'\(pick(["nut", "egg"]))'}]},'recorder':{'reference':'Practitioner/gp\(pick([0, 1, 2]))'}"
            )
        case "R": try await put(path, "'patient':\(patient),'address':[{'city':'Leeds'}]")
        default:
            let letter = "Binary/b\(pick([0, 1, 2]))"
            if try await admin.get(url + letter).status == 404 {
                try await put(letter, "'contentType':'text/plain','data':'YQ=='")
            }
            try await put(
                path,
                "'status':'current','subject':\(patient),'content':[{'attachment':{'url':'\(letter)'}}]"
            )
        }
    }
}
