import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import Synchronization
import Testing

/// The plan's counts for each kind of search, beside a crowd of two sizes. The matches are written last, which is the
/// worst case for a scan.
@Suite struct SearchCostTests {
    private struct Cost: Equatable {
        let rows: Int
        let seeks: Int
        let entries: Int
        let resources: Int

        init(_ plan: SearchPlan) {
            (rows, seeks, entries, resources) = (
                plan.rows, plan.seeks, plan.entries, plan.resources
            )
        }
    }

    private static let sizes = [100, 300]
    private static let patients = "9990000018 w"
    private static let observations = "w0 w1 w2"

    /// No count depends on the crowd.
    private static let constant: [(query: String, ids: String)] = [
        ("Patient?address-city:contains=field", patients),
        ("Patient?_filter=address-city co field", patients),
        ("Patient?family=smith&address-postalcode=LS1 4AP", patients),
        ("Patient?family=smith&given=john", patients),
        ("Patient?death-date:missing=false", patients),
        ("Observation?date=ge2000&date=lt2001", observations),
        ("Observation?date=lt2001&status=amended,final&date=ge2000", observations),
        ("Observation?value-quantity=gt400&value-quantity=lt600", observations),
        ("Observation?value-quantity=0.5|http://unitsofmeasure.org|kg", observations),
        ("Observation?code-value-quantity=k$500", observations),
        ("Observation?combo-code-value-quantity=k$500", observations),
        ("Observation?component-code-value-quantity=part$gt100", observations),
        ("Observation?method:missing=false", observations),
        ("Observation?_filter=status ne final", observations),
        ("Observation?status=amended&_sort=-value-quantity", observations),
        ("Observation?date=ge1800", "o0 o1 o2 o3"),
        ("Observation?status:not=amended", "o0 o1 o2 o3"),
        ("Observation?value-quantity=gt0", "o0 o1 o2 o3"),
    ]

    /// These read index rows in proportion to the crowd, but few entries, and no resource that they do not return.
    private static let byRows: [(query: String, ids: String)] = [
        ("Patient?address-postalcode:contains=4ap", patients),
        ("Patient?gender:not=male", patients), ("Patient?email:missing=true", patients),
        ("Observation?status:not=final", observations),
        ("Observation?_filter=not(status eq final)", observations),
        ("Observation?encounter:missing=true", observations),
    ]

    private static func crowd(_ size: Int) -> [String] {
        (0..<size).flatMap { (number: Int) -> [String] in
            let (isLow, place) = (number % 2 == 0, 1000 + number)
            return [
                "'resourceType':'Patient','id':'p\(number)','gender':'male','birthDate':'1980-03-01',"
                    + "'name':[{'family':'\(isLow ? "Jones" : "Smithers")','given':['\(isLow ? "Peter" : "Mary")']}],"
                    + "'telecom':[{'system':'email','value':'\(place)@example.org'}],"
                    + "'address':[{'city':'Leeds','postalCode':'B\(place) 1AA'}]",
                observation(
                    "o\(number)", "final", grams: isLow ? "1.\(place)" : "\(place)", part: 1,
                    date: "\(isLow ? 1900 : 2100)-01-01T00:00:00.\(place)Z",
                    "'encounter':{'reference':'Encounter/\(place)'}"),
            ]
        }
    }

    private static func observation(
        _ id: String, _ status: String, grams: String, part: Int, date: String, _ more: String
    ) -> String {
        "'resourceType':'Observation','id':'\(id)','status':'\(status)','code':{'coding':[{'code':'k'}]},"
            + "'effectiveDateTime':'\(date)',\(more),"
            + "'valueQuantity':{'value':\(grams),'system':'http://unitsofmeasure.org','code':'g'},"
            + "'component':[{'code':{'coding':[{'code':'part'}]},'valueQuantity':{'value':\(part)}}]"
    }

    private static let person =
        "'name':[{'family':'Smith','given':['John']}],'birthDate':'1980-03-01'"

    private static let wanted: [String] =
        patients.split(separator: " ").map {
            "'resourceType':'Patient','id':'\($0)',\(person),'deceasedDateTime':'2020',"
                + "'address':[{'city':'Sheffield','postalCode':'LS1 4AP'}]"
        }
        + observations.split(separator: " ").map {
            observation(
                String($0), "amended", grams: "500", part: 200, date: "2000-06-01",
                "'method':{'text':'by hand'}")
        }

    private static func store(_ members: [String], in fhir: FHIRClient) async throws {
        let entries: [JSONValue] = try members.map {
            let resource = try json("{\($0)}".replacing("'", with: "\""))
            let url = "\(resource["resourceType"]?.string ?? "")/\(resource["id"]?.string ?? "")"
            return ["resource": resource, "request": ["method": "PUT", "url": .string(url)]]
        }
        let reply = try await fhir.post(
            "", ["resourceType": "Bundle", "type": "transaction", "entry": .array(entries)])
        try #require(reply.status == 200, "\(reply.issue)")
    }

    private static func view(of fhir: FHIRClient) throws -> SearchView {
        var limits = SearchLimits()
        limits.probeRows = 32
        return try SearchView(fhir.service.reader(), limits: limits)
    }

    private static func cost(of query: String, finding ids: String, _ fhir: FHIRClient) throws
        -> Cost
    {
        let (view, parts) = (try view(of: fhir), query.split(separator: "?"))
        var search = Search(view, types: [String(parts[0])])
        for item in parts[1].split(separator: "&").map({ $0.split(separator: "=") }) {
            try #require(try search.add(String(item[0]), String(item[1])))
        }
        let page = try search.page(from: nil, count: 4, bytesMax: .max)
        #expect(page.matches.map(\.key.id).joined(separator: " ") == ids, "\(query)")
        return Cost(view.plan)
    }

    private static func constantCosts(_ fhir: FHIRClient) throws -> [String: Cost] {
        var costs: [String: Cost] = [:]
        for (query, ids) in constant { costs[query] = try cost(of: query, finding: ids, fhir) }
        let view = try view(of: fhir)
        let sent = try #require(try json("{\(person)}".replacing("'", with: "\"")).object)
        let matched = try PatientMatch(sent).candidates(in: view)
        #expect(matched.map(\.patient.key.id).joined(separator: " ") == patients)
        costs["$match"] = Cost(view.plan)
        return costs
    }

    @Test func aRecordsGroupDoesNotLoadItsOtherMembers() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            let members: [String] = (0..<10).map { "{'entity':{'reference':'Patient/p\($0)'}}" }
            let group: String =
                "'resourceType':'Group','id':'g','member':[\(members.joined(separator: ","))]"
            try await Self.store(Self.crowd(10) + [group], in: fhir)
            let view: SearchView = try Self.view(of: fhir)
            let stored: Resource? = try view.resource(Bytes("Group/g".utf8))
            let page: [Resource] = [try #require(stored)]
            let included: [Resource] = try view.patientRecords.included(
                for: page, of: ["p3"], isListed: { _ in false })
            #expect(included.map(\.key.id) == ["p3"])
            #expect(view.plan.resources == 2)
        }
    }

    private static func result(_ id: String, of patient: String) -> String {
        "'resourceType':'Observation','id':'\(id)','subject':{'reference':'Patient/\(patient)'}"
    }

    @Test func aPageBeforeARecordsAttachmentsDoesNotWalkIt() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            let ids: [String] = (0..<30).map { "o\($0)" }
            try await fhir.store("Patient/p\nPractitioner/d")
            try await Self.store(ids.map { Self.result($0, of: "p") }, in: fhir)
            try await fhir.store(
                """
                Bundle/b 'type':'collection'
                Device/e 'patient':{'reference':'Patient/p'}
                Flag/f 'subject':{'reference':'Patient/p'},'author':{'reference':'Practitioner/d'}
                Observation/last 'subject':{'reference':'Patient/p'},'focus':[{'reference':'Bundle/b'}]
                """)
            let view: SearchView = try Self.view(of: fhir)
            var search = Search(view, types: ["Binary", "Bundle", "Device", "Observation"])
            search.restrict { (type: String) -> Criterion? in
                let extent: PatientRecords.Extent =
                    RecordTypes.attachments.contains(type) ? .whole : .filed
                return view.patientRecords.criterion(extent, ["p"], of: type)
            }
            let page: Search.Page = try search.page(from: nil, count: 4, bytesMax: .max)
            #expect(page.matches.map(\.key.id) == ["o0", "o1", "o2", "o3"])
            #expect(view.plan.entries <= 8 && view.plan.resources <= 8, "\(view.plan)")
            for count in [3, 16, 100] {
                let found: String = try await fhir.ids("Patient/p/$everything?_count=\(count)")
                #expect(
                    found.replacing(" +d", with: "") == "p \(ids.joined(separator: " ")) b e f last"
                )
            }
        }
    }

    @Test func aGroupsNumbersAreLookedUpOnlyIfAReferenceMayHaveOne() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            let ids: [String] = ["9990000018"] + (0..<9).map { "p\($0)" }
            try await Self.store(ids.map { "'resourceType':'Patient','id':'\($0)'" }, in: fhir)
            try await Self.store(ids.map { Self.result("o\($0)", of: $0) }, in: fhir)
            func search() throws -> (matches: Int, resources: Int) {
                let view: SearchView = try Self.view(of: fhir)
                var members = Search(view, types: ["Observation"])
                members.restrict { view.patientRecords.criterion(.direct, Set(ids), of: $0) }
                let count: Int = try members.count()
                return (count, view.plan.resources)
            }
            let literal: (matches: Int, resources: Int) = try search()
            #expect(literal.matches == 10 && literal.resources == 0)
            try await fhir.store(
                "Observation/n 'subject':{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}}"
            )
            let matches: Int = try search().matches
            #expect(matches == 11)
        }
    }

    @Test func aWalkThatKeepsPaceSavesSortingTheList() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await Self.store(Self.crowd(200).filter { $0.contains("'Observation'") }, in: fhir)
            let view: SearchView = try Self.view(of: fhir)
            var search = Search(view, types: ["Observation"])
            _ = try search.add("status", "final")
            _ = try search.add("_sort", "date")
            let page: Search.Page = try search.page(from: nil, count: 19, bytesMax: .max)
            let expected: [String] = (0..<19).map { "o\(2 * $0)" }
            #expect(page.matches.map(\.key.id) == expected)
            #expect(view.plan.entries <= 30, "\(view.plan)")
        }
    }

    @Test func aBatchOfReadsSharesItsLookups() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await Self.store((0..<55).map { Self.result("o\($0)", of: "p\($0)") }, in: fhir)
            try await Self.store([Self.result("tagged", of: "9990000018")], in: fhir)
            try await fhir.store("Patient/9990000018 'meta':{'security':[{'code':'REDACTED'}]}")
            let ids: [String] = ["tagged", "missing"] + (0..<55).map { "o\($0)" }
            let entries: [JSONValue] = ids.map { (id: String) -> JSONValue in
                ["request": ["method": "GET", "url": .string("Observation/\(id)")]]
            }
            let before: Int = fhir.service.reads
            let reply: FHIRReply = try await fhir.post(
                "", ["resourceType": "Bundle", "type": "batch", "entry": .array(entries)])
            #expect(fhir.service.reads - before <= 12)
            try #require(reply.entries.count == ids.count)
            for (id, entry) in zip(ids, reply.entries) {
                let single: FHIRReply = try await fhir.get("Observation/\(id)")
                let shown: JSONValue? = entry["resource"] ?? entry["response"]?["status"]
                let expected: JSONValue = single.status == 404 ? "404 Not Found" : single.body
                #expect(shown == expected, "\(id)")
            }
            #expect(reply.entries[0]["resource"]?["meta"]?["tag"] != nil)
        }
    }

    @Test func aPageCostsWhatItReturns() async throws {
        let earlier = Mutex<[String: Cost]>([:])
        for size in Self.sizes {
            try await withIndexedFHIR({ $0.validation = .off }) { fhir in
                try await Self.store(Self.crowd(size), in: fhir)
                try await Self.store(Self.wanted, in: fhir)
                for (query, cost) in try Self.constantCosts(fhir) {
                    let small: Cost? = earlier.withLock { $0.updateValue(cost, forKey: query) }
                    #expect(cost == small ?? cost, "\(query)")
                    #expect(cost.entries <= 12 && cost.resources <= 6, "\(query): \(cost)")
                }
                for (query, ids) in Self.byRows {
                    let cost = try Self.cost(of: query, finding: ids, fhir)
                    #expect(
                        cost.rows <= 3 * size && cost.entries <= 10 + size / 16
                            && cost.resources <= 3, "\(query) among \(size): \(cost)")
                }
            }
        }
    }
}
