import FHIRCore
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import StorageEngine

/// The fuzz entry point for `Type?name=value&...`, without percent-encoding. No query may trap, and the index must give
/// the same pages, total and errors as the evaluation of every resource.
enum SearchFuzzer {
    struct Failure: Error {
        var property: String
    }

    private enum Outcome: Equatable {
        case rejected(SearchError.Kind)
        case found(pages: [[VersionPosition]], included: [[VersionPosition]], total: Int)
    }

    /// - Returns: the number of matches, or nil if the query is rejected.
    static func run(_ bytes: [UInt8]) throws -> Int? {
        if let link = ContentLink(String(decoding: bytes, as: UTF8.self)) {
            let plain = "\(link.target.type)/\(link.target.id)/$content?sha256=\(link.digest)"
            precondition(
                ContentLink(plain)?.target.key == link.target.key, "A link has no plain form")
        }
        let (type, query) = split(bytes[...], at: "?")
        guard ResourceType.all.contains(text(type)) else { return nil }
        let items = query.split(separator: UInt8(ascii: "&")).map {
            let (name, value) = split($0, at: "=")
            return (text(name), text(value))
        }
        let reader = try store.get().makeReader()
        // With small limits the search streams rows and evaluates chains lazily, as it does on a large store.
        var limits = SearchLimits()
        if bytes.count % 2 == 0 { (limits.probeRows, limits.innerMatchesMax) = (1, 1) }
        let (indexed, plain) = (
            try SearchView(reader, policy: .server(.indexing), limits: limits, terms: .nhs),
            try SearchView(reader, policy: .server(.indexing), terms: .nhs)
        )
        guard indexed.isIndexed else { throw Failure(property: "the index is complete") }
        plain.ignoreIndex()
        if bytes.count % 2 == 0 { indexed.preferIndexOrder() }

        let actual = try outcome(text(type), items, indexed)
        let expected = try outcome(text(type), items, plain)
        if [actual, expected].contains(.rejected(.tooCostly)) { return nil }
        guard actual == expected else {
            throw Failure(
                property: "the index gives \(actual), a scan \(expected): \(text(bytes[...]))")
        }
        guard case .found(let pages, _, let total) = actual else { return nil }
        guard pages.joined().count == total else {
            throw Failure(property: "the total is the number of matches: \(text(bytes[...]))")
        }
        return total
    }

    private final class OneCode: ViewTerminology {
        func judge(_ question: CodeJudge.Question, in view: SearchView) -> CodeJudge {
            // Both forms of filter must agree with a search without the index.
            var isListed = false
            if case .valueSet = question { isListed = true }
            return CodeJudge(members: isListed ? [("urn:lab", "K")] : nil, doubts: .never) {
                ($0 == "urn:lab" && $1 == "K", nil)
            }
        }
    }

    private static func outcome(_ type: String, _ items: [(String, String)], _ view: SearchView)
        throws -> Outcome
    {
        (view.base, view.now) = ("http://localhost/fhir", 1_700_000_000_000_000)
        view.terminology = OneCode()
        do {
            var search = Search(view, types: [type])
            for (name, value) in items {
                guard try search.add(name, value) else { return .rejected(.unsupported) }
            }
            var pages: [[VersionPosition]] = []
            var included: [[VersionPosition]] = []
            var cursor: Search.Cursor?
            repeat {
                guard pages.count < 10 else { throw Failure(property: "paging ends: \(items)") }
                let page = try search.page(from: cursor, count: 2, bytesMax: .max)
                pages.append(page.matches.map(\.position))
                included.append(page.included.map(\.position).sorted())
                cursor = page.next
            } while cursor != nil
            return .found(pages: pages, included: included, total: try search.count())
        } catch let error as SearchError {
            return .rejected(error.kind)
        }
    }

    private static func split(_ bytes: ArraySlice<UInt8>, at separator: Unicode.Scalar)
        -> (ArraySlice<UInt8>, ArraySlice<UInt8>)
    {
        let head = bytes.prefix { $0 != UInt8(ascii: separator) }
        return (head, bytes.dropFirst(head.count + 1))
    }

    private static func text(_ bytes: ArraySlice<UInt8>) -> String {
        String(decoding: bytes, as: UTF8.self)
    }

    private static let store = Result { try makeStore() }

    private static func makeStore() throws -> RecordStore {
        let store = try RecordStore(engine: MemoryEngine(), group: .fhirKeyspace, keyspace: .fhir)
        var index = LogIndex.zero
        func apply(_ body: Command.Body) throws {
            index = index.next
            let id = ProposalID(node: NodeID(1), incarnation: 1, sequence: index.rawValue)
            let entry = LogEntry(
                term: .init(1), index: index,
                timestamp: HybridTimestamp(
                    microseconds: (1_709_251_200 + index.rawValue) * 1_000_000),
                semantics: ClusterLevel.latest.semantics,
                payload: .command(Command(id: id, body: body).encode()))
            let outcome: CommandOutcome? = try store.apply([entry]).first?.outcome
            guard case .success? = outcome?.result else {
                throw Failure(property: "command \(index) is applied")
            }
        }
        for line in resources.split(separator: "\n") {
            let key = line.prefix { $0 != " " }
            let parts = key.split(separator: "/")
            let value =
                "{'resourceType':'\(parts[0])','id':'\(parts[1])',\(line.dropFirst(key.count))}"
            let put = PutRequest(
                key: Bytes(key.utf8), value: Bytes(value.replacing("'", with: "\"").utf8))
            try apply(.operation(.txn(TxnRequest(success: [.put(put)]))))
        }
        while let command = try Reindexing.nextCommand(
            SearchView(store.makeReader(), policy: .server(.indexing), terms: .nhs))
        {
            try apply(.derived(command))
        }
        return store
    }

    private static let ucum = "'system':'http://unitsofmeasure.org'"
    /// `Type/id` and the other members, with ' for ".
    private static let resources = """
        Organization/trust 'name':'Northern Trust'
        Organization/surgery 'name':'Beck Side','partOf':{'reference':'Organization/trust'}
        Location/site 'position':{'latitude':53.8,'longitude':-1.55}
        Location/bay 'partOf':{'reference':'Location/site'},'position':{'latitude':0,'longitude':179.99}
        Patient/ada 'meta':{'tag':[{'system':'urn:t','code':'pilot'}],'profile':['http://p.example/p|2.1']},'identifier':[{'type':{'coding':[{'system':'urn:k','code':'MR'}]},'system':'urn:n','value':'1'}],'active':true,'name':[{'family':'Thwaité','given':['Ada']}],'gender':'female','birthDate':'1984-01-31','managingOrganization':{'reference':'Organization/surgery'}
        Patient/ben 'identifier':[{'value':'1'}],'active':false,'name':[{'family':'Ackroyd','given':['Ben']}],'gender':'male','birthDate':'1951'
        Patient/cy 'name':[{'family':'Smith, Jr'}],'link':[{'other':{'reference':'Patient/ben'},'type':'seealso'}]
        Encounter/open 'status':'in-progress','subject':{'reference':'http://localhost/fhir/Patient/ben'},'period':{'start':'2024-01-01'},'location':[{'location':{'reference':'Location/bay'}}]
        Observation/k1 'status':'final','code':{'coding':[{'system':'urn:lab','code':'K'}]},'subject':{'reference':'Patient/ada/_history/7'},'effectiveDateTime':'2023-12-31T23:30:00Z','valueQuantity':{'value':4.1,\(ucum),'code':'mmol/L'}
        Observation/k2 'status':'corrected','code':{'coding':[{'system':'urn:lab','code':'K'}]},'subject':{'reference':'Patient/ben'},'effectiveDateTime':'2024-06-01T10:00:00+01:00','valueQuantity':{'value':6300,'comparator':'<',\(ucum),'code':'umol/L'}
        Observation/bp 'status':'final','code':{'coding':[{'code':'BP','display':'Blood pressure'}]},'subject':{'identifier':{'system':'urn:n','value':'1'}},'effectivePeriod':{'start':'2024-02','end':'2024-03'},'component':[{'code':{'coding':[{'code':'sys'}]},'valueQuantity':{'value':140}}]
        RiskAssessment/low 'subject':{'reference':'Patient/ben'},'prediction':[{'probabilityDecimal':0.104}]
        Questionnaire/q 'url':'http://q.example/forms/a','version':'1.2','status':'active'
        QuestionnaireResponse/r1 'questionnaire':'http://q.example/forms/a|1.2','status':'completed'
        Patient/di 'name':[{'family':'Carreño–O’Brien','text':'John Smith'}],'address':[{'line':['1-3 High St'],'postalCode':'LS1 4AB'}]
        Bundle/doc 'type':'document','entry':[{'fullUrl':'urn:uuid:1','resource':{'resourceType':'Composition','id':'c','subject':{'reference':'urn:uuid:2'}}},{'fullUrl':'urn:uuid:2','resource':{'resourceType':'Patient','identifier':[{'system':'urn:n','value':'7'}]}}]
        List/l 'status':'current','entry':[{'item':{'reference':'Patient/cy'}}]
        """
}
