import FHIRPath
import FHIRSchema
import JSON
import Testing

@testable import FHIRValidation

@Suite struct InvariantTests {
    private static func value(_ type: String, _ members: String, _ key: String? = nil) -> Case {
        Case(
            "Parameters", "'parameter':[{'name':'p','value\(type)':{\(members)}}]",
            at: key.map { _ in "parameter[0].value.ofType(\(type))" }, key ?? "")
    }

    private static func question(_ members: String, at child: String = "", _ key: String? = nil)
        -> Case
    {
        Case(
            "Questionnaire", "'status':'draft','item':[{'linkId':'a','type':'string',\(members)}]",
            at: key.map { _ in "item[0]" + child }, key ?? "")
    }

    private static let observation = "'status':'final','code':{'coding':[{'code':'a'}]}"
    private static let condition = "{'question':'b','operator':'exists','answerBoolean':true}"

    static let published: [Case] = [
        value("Period", "'start':'2024-03-01','end':'2024-02-01'", "per-1"),
        value("Period", "'start':'2024-03-01T10:00:00+02:00','end':'2024-03-01T09:00:00Z'"),
        value("Period", "'start':'2024-03-01T10:00:00Z','end':'2024-03-01'"),
        value("Quantity", "'value':1,'code':'mg'", "qty-3"),
        value("ContactPoint", "'value':'1'", "cpt-2"),
        value("Range", "'low':{'value':2},'high':{'value':1}", "rng-2"),
        value("Range", "'low':{'value':1},'high':{'value':2}"),
        value("Age", "'value':-1,'code':'a','system':'http://unitsofmeasure.org'", "age-1"),
        Case("Patient", "'extension':[{'url':'urn:x'}]", at: "extension[0]", "ext-1"),
        Case(
            "Patient",
            "'extension':[{'url':'urn:x','valueCode':'a','extension':[{'url':'b','valueCode':'a'}]}]",
            at: "extension[0]", "ext-1"),
        Case("Patient", "'contact':[{'gender':'male'}]", at: "contact[0]", "pat-1"),
        Case("Organization", "'name':'a','address':[{'use':'home'}]", at: "address[0]", "org-2"),
        Case("AllergyIntolerance", "'patient':{'display':'a'}", at: "", "ait-1"),
        Case(
            "Observation",
            "\(observation),'valueString':'a','component':[{'code':{'coding':[{'code':'a'}]}}]",
            at: "", "obs-7"),
        Case(
            "Observation", "\(observation),'referenceRange':[{'low':{'value':1,'comparator':'<'}}]",
            at: "referenceRange[0].low", "sqty-1"),
        Case(
            "CareTeam",
            "'contained':[{'resourceType':'Patient','id':'a'}],"
                + "'participant':[{'member':{'reference':'#a'},'onBehalfOf':{'display':'b'}}]",
            at: "participant[0]", "ctm-1"),
        Case(
            "Bundle", "'type':'batch','entry':[{'resource':{'resourceType':'Patient'}}]", at: "",
            "bdl-3"),
        Case(
            "Bundle",
            "'type':'collection','entry':[{'resource':{'resourceType':'Bundle','type':'batch',"
                + "'entry':[{'request':{'method':'GET','url':'Patient'}}]}}]"),
    ]

    static let corrected: [Case] = [
        Case(
            "Appointment",
            "'status':'noshow','cancelationReason':{'text':'a'},'start':'2024-03-01T09:00:00Z',"
                + "'end':'2024-03-01T10:00:00Z','participant':[{'status':'accepted','actor':{'display':'a'}}]"
        ),
        question("'enableWhen':[\(condition)]"),
        question("'enableWhen':[\(condition),\(condition)]", "que-12"),
        question(
            "'enableWhen':[{'question':'b','operator':'exists','answerString':'a'}]",
            at: ".enableWhen[0]", "que-7"),
        question("'initial':[{'valueString':'a'},{'valueString':'b'}]", "que-13"),
        value("Timing", "'repeat':{'offset':5,'when':['ACM','ACV']}"),
        Case(
            "Parameters",
            "'parameter':[{'name':'p','valueTiming':{'repeat':{'offset':5,'when':['ACM','C']}}}]",
            at: "parameter[0].value.ofType(Timing).repeat", "tim-9"),
        Case("Bundle", "'type':'message'", at: "", "bdl-12"),
        element("'path':'Patient.name','max':'*','binding':{'strength':'example','valueSet':'#a'}"),
        element("'path':'Patient'},{'id':'b','path':'Patient.name'"),
        element("'path':'Patient'},{'id':'b','path':'Device.type'", at: "", "sdf-8a"),
        element("'path':'Patient..name'", at: ".element[0]", "eld-19"),
        element("'path':'Patient.name','max':'many'", at: ".element[0].max", "eld-3"),
    ]

    private static func element(_ members: String, at child: String? = nil, _ key: String = "")
        -> Case
    {
        Case(
            "StructureDefinition",
            "'url':'urn:x','name':'A','status':'draft','kind':'resource','abstract':true,"
                + "'type':'Patient','differential':{'element':[{'id':'a',\(members)}]}",
            at: child.map { "differential" + $0 }, key)
    }

    @Test(arguments: published + corrected)
    func reportsTheKey(example: Case) throws { try example.check() }

    @Test func warningInvariantsNeverReject() throws {
        let result = validator.validate(
            try json("{'resourceType':'ValueSet','status':'draft','name':'A b'}"))
        #expect(result.isValid && result.issues.contains { $0.message.contains("vsd-0") })
    }

    /// For every invariant, FHIRPath must not fail a value that the shortcut passes.
    @Test func shortcutsAgreeWithFHIRPath() throws {
        var generator = SplitMix(state: 1)
        var passed = 0
        var wrong: Set<String> = []
        for type in Schema.r4.types {
            for invariant in RuleTable.r4.types[type.index].invariants {
                let named = type.elements.filter { invariant.expression.text.contains($0.name) }
                for _ in 0..<16 {
                    let chosen = named.filter { _ in Bool.random(using: &generator) }
                    guard invariant.shortcut.holds(given: chosen.reduce(0) { $0 | $1.bit }) else {
                        continue
                    }
                    let node = FHIRNode(.object(JSONObject(chosen.map(Self.sample))), type: type)
                    let result = try invariant.expression.evaluateBoolean(
                        on: node, in: FHIRPathEnvironment(resource: node))
                    if result != true { wrong.insert(invariant.definition.key) }
                    passed += 1
                }
            }
        }
        #expect(wrong == [] && passed > 1_000, "\(wrong), \(passed) passed")
    }

    private static func sample(_ element: ElementDefinition) -> JSONObject.Member {
        let value: JSONValue =
            switch element.types[0].type.primitive?.jsonKind {
            case .boolean: false
            case .number: 1
            case .string: "2024"
            case nil: ["resourceType": "Patient", "id": "a"]
            }
        return .init(element.types[0].propertyName, element.isRepeating ? [value] : value)
    }

    @Test func everyErratumNamesAnInvariant() {
        let all = Schema.r4.types.flatMap(\.invariants) + Schema.r4.elements.flatMap(\.invariants)
        #expect(
            InvariantErrata.builtIn.union(InvariantErrata.failsWhenEmpty).isSubset(
                of: all.map(\.key)))
        let changed = all.filter { InvariantErrata.expression(for: $0) != $0.expression }.map(\.key)
        #expect(
            Set(changed.filter { !$0.hasSuffix("-0") })
                == [
                    "app-4", "con-3", "eld-12", "eld-19", "eld-20", "md-1", "que-7", "que-12",
                    "sdf-8", "sdf-8a", "tim-9",
                ])
    }
}
