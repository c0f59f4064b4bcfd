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
