import FHIRServer
import HTTPTypes
import JSON
import Primitives
import Testing

/// Generated records of a few patients, with a model of who owns each resource. The model uses no code of the server.
struct Population {
    struct Entry {
        /// The members of the resource, as `store` takes them.
        var members: String
        /// The patients that it is about.
        var subjects: Set<String> = []
        /// It is about the subjects of this resource.
        var context: String?
        var links: [String] = []
        /// It is in each record that links to it.
        var isShared = false
    }

    static let base = FHIRClient.base
    private static let nhs = "https://fhir.nhs.uk/Id/nhs-number"
    /// The last one's id is the number.
    static let numbers = ["ada": "9990000018", "ben": "9990000026", "9990000034": "9990000034"]
    static let patients = ["ada", "ben", "cy", "9990000034"]
    /// Types with their subject element.
    private static let clinical = [
        ("AllergyIntolerance", "patient"), ("Observation", "subject"), ("Condition", "subject"),
        ("MedicationRequest", "subject"), ("Encounter", "subject"), ("Device", "patient"),
        ("Task", "for"), ("GuidanceResponse", "subject"), ("Coverage", "beneficiary"),
        ("CareTeam", "subject"), ("Immunization", "patient"),
    ]

    private(set) var entries: [String: Entry] = [:]
    /// Every key that was ever written, in order.
    private(set) var keys: [String] = []
    /// The requests that build the store.
    private(set) var script: [String] = []
    private var generator: SeededGenerator

    init(seed: UInt64, size: Int = 40) {
        generator = SeededGenerator(seed: seed)
        for id in Self.patients {
            let identifier = Self.numbers[id].map { ",'identifier':[\(Self.identifier($0))]" } ?? ""
            let gp = practitioner()
            put(
                "Patient/\(id)",
                Entry(
                    members: "'generalPractitioner':[{'reference':'\(gp)'}]\(identifier)",
                    subjects: [id], links: [gp]))
        }
        for _ in 0..<size { step() }
    }

    func store(in admin: FHIRClient) async throws {
        for line in script {
            if line.hasPrefix("DELETE") {
                try await admin.expect("204 " + line)
            } else {
                try await admin.store(line)
            }
        }
    }

    // MARK: The model

    func subjects(of key: String) -> Set<String> {
        guard let entry = entries[key] else { return [] }
        return entry.context.map { entries[$0]?.subjects ?? [] } ?? entry.subjects
    }

    func record(of patient: String) -> Set<String> {
        var record = Set(entries.keys.filter { subjects(of: $0).contains(patient) })
        var pending = Array(record)
        while let key = pending.popLast() {
            for link in entries[key]?.links ?? []
            where entries[link]?.isShared == true && record.insert(link).inserted {
                pending.append(link)
            }
        }
        return record
    }

    /// The patients whose own data the resource is. A practitioner is nobody's, but a letter is.
    func concerned(_ key: String) -> Set<String> {
        guard key.hasPrefix("Binary/") else { return subjects(of: key) }
        return Set(Self.patients.filter { record(of: $0).contains(key) })
    }

    // MARK: Generation

    private mutating func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
    private mutating func pick<T>(_ choices: [T]) -> T { choices[below(choices.count)] }

    private static func identifier(_ number: String) -> String {
        "{'system':'\(nhs)','value':'\(number)'}"
    }

    @discardableResult
    private mutating func put(_ key: String, _ entry: Entry) -> String {
        if !keys.contains(key) { keys.append(key) }
        entries[key] = entry
        script.append("\(key) \(entry.members)")
        return key
    }

    private mutating func add(_ type: String, _ entry: Entry) -> String {
        put("\(type)/r\(keys.count)", entry)
    }

    private mutating func existing(_ types: [String]) -> String? {
        let found = keys.filter { key in
            entries[key] != nil && types.contains { key.hasPrefix($0 + "/") }
        }
        return found.isEmpty ? nil : pick(found)
    }

    /// A Reference to the patient, in one of the forms that clients use.
    private mutating func reference(to patient: String) -> String {
        var forms = [
            "{'reference':'Patient/\(patient)'}", "{'reference':'Patient/\(patient)/_history/1'}",
            "{'reference':'\(Self.base)/Patient/\(patient)'}",
            // The literal reference counts, whatever number is beside it.
            "{'reference':'Patient/\(patient)','identifier':\(Self.identifier("9990000018"))}",
        ]
        if let number = Self.numbers[patient] {
            forms += [
                "{'identifier':\(Self.identifier(number))}",
                "{'reference':'https://pds.example/Patient/x','identifier':\(Self.identifier(number))}",
            ]
        }
        return pick(forms)
    }

    private mutating func practitioner() -> String {
        if below(2) == 0, let known = existing(["Practitioner"]) { return known }
        return add("Practitioner", Entry(members: "'active':true", isShared: true))
    }

    private mutating func sharedResource() -> String {
        switch below(4) {
        case 0: return practitioner()
        case 1: return add("Device", Entry(members: "'status':'active'", isShared: true))
        default:
            let owner = add("Organization", Entry(members: "'active':true", isShared: true))
            let (type, element) = pick([
                ("Medication", "manufacturer"), ("PractitionerRole", "organization"),
                ("Location", "managingOrganization"),
            ])
            return add(
                type,
                Entry(
                    members: "'\(element)':{'reference':'\(owner)'}", links: [owner], isShared: true
                ))
        }
    }

    private mutating func clinicalEntry(_ element: String, of patient: String) -> Entry {
        var entry = Entry(members: "'\(element)':\(reference(to: patient))", subjects: [patient])
        // The target may be another patient's, which must stay hidden.
        let target = below(2) == 0 ? sharedResource() : existing(["Device", "Observation", "Task"])
        if let target {
            entry.members +=
                ",'extension':[{'url':'urn:x','valueReference':{'reference':'\(target)'}}]"
            entry.links = [target]
        }
        return entry
    }

    private mutating func letter(of patient: String) {
        var content = Entry(members: "'contentType':'text/plain'", isShared: true)
        if below(3) == 0 {
            // Its context may be another patient, which then outranks the link.
            let owner = below(2) == 0 ? patient : pick(Self.patients)
            content.members += ",'securityContext':\(reference(to: owner))"
            (content.subjects, content.isShared) = ([owner], false)
        }
        let binary = add("Binary", content)
        let url = pick([binary, "\(Self.base)/\(binary)", "\(binary)/_history/1"])
        let (type, attachment) = pick([
            ("DocumentReference", "'content':[{'attachment':{'url':'\(url)'}}]"),
            ("DiagnosticReport", "'presentedForm':[{'url':'\(url)'}]"),
        ])
        _ = add(
            type,
            Entry(
                members: "'subject':\(reference(to: patient)),\(attachment)", subjects: [patient],
                links: [binary]))
    }

    private mutating func step() {
        let patient = pick(Self.patients)
        let types = Self.clinical.map(\.0)
        switch below(12) {
        case 0, 1: letter(of: patient)
        case 2:
            guard let target = existing(types) else { return }
            let agent = practitioner()
            _ = add(
                "Provenance",
                Entry(
                    members:
                        "'target':[{'reference':'\(target)'}],'agent':[{'who':{'reference':'\(agent)'}}]",
                    context: target, links: [agent]))
        case 3:
            guard let target = existing(["DocumentReference"]) else { return }
            _ = add(
                "Binary",
                Entry(members: "'securityContext':{'reference':'\(target)'}", context: target))
        case 4:
            // A performer has the resource only if it has no subject.
            let subject = below(3) == 0 ? nil : pick(Self.patients)
            let about = subject.map { ",'subject':\(reference(to: $0))" } ?? ""
            _ = add(
                "Observation",
                Entry(
                    members: "'performer':[\(reference(to: patient))]\(about)",
                    subjects: [subject ?? patient]))
        case 5:
            // A misfiled resource is corrected.
            let (type, element) = pick(Self.clinical + [("DocumentReference", "subject")])
            guard let key = existing([type]), entries[key]?.isShared == false else { return }
            let entry = clinicalEntry(element, of: patient)
            put(key, entry)
        case 6:
            guard let key = existing(types + ["DiagnosticReport"]) else { return }
            entries[key] = nil
            script.append("DELETE \(key)")
        case 7: _ = sharedResource()
        default:
            let (type, element) = pick(Self.clinical)
            let entry = clinicalEntry(element, of: patient)
            _ = add(type, entry)
        }
    }
}

extension JSONValue {
    /// `Type/id` of a resource, or of each resource in a Bundle at any depth.
    var disclosed: Set<String> {
        guard let type = self["resourceType"]?.string else { return [] }
        if type == "Bundle" {
            return Set((self["entry"]?.array ?? []).flatMap { $0["resource"]?.disclosed ?? [] })
        }
        return self["id"]?.string.map { ["\(type)/\($0)"] } ?? []
    }
}

extension FHIRClient {
    /// The resources on all pages of a response, or in all files of an export.
    func disclosed(by request: String) async throws -> Set<String> {
        var reply = try await run(request)
        if reply.status == 202, let status = reply.headers[.contentLocation] {
            let names = try await lines(status).flatMap(\.disclosed)
            #expect(names.count == Set(names).count, "\(request) repeats a resource")
            return Set(names)
        }
        var found = reply.body.disclosed
        while let next = reply.link("next") {
            reply = try await get(next)
            found.formUnion(reply.body.disclosed)
        }
        #expect([200, 404, 410].contains(reply.status), "\(request): \(reply.issue)")
        return found
    }
}
