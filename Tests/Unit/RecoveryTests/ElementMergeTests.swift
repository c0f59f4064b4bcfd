import BackupRepository
import JSON
import Primitives
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryUndo

extension JSONObject {
    /// From members in JSON, with `'` for `"`.
    init(members text: String) throws {
        self = try #require(
            try JSONParser.parse(Bytes("{\(text)}".replacing("'", with: "\"").utf8)).object)
    }
}

@Suite struct ElementMergeTests {
    struct Case: Sendable, CustomTestStringConvertible {
        var testDescription: String
        var element: String
        /// The clean version, the excluded one and the honest ones after it.
        var versions: [String]
        /// nil for a conflict, which leaves the last version.
        var result: String?

        init(_ title: String, _ element: String, _ versions: String..., result: String?) {
            (testDescription, self.element, self.versions, self.result) = (
                title, element, versions, result
            )
        }
    }

    private static let cases: [Case] = [
        Case(
            "a carried value goes", "Patient.birthDate", "'birthDate':'A'", "'birthDate':'B'",
            "'gender':'male','birthDate':'B'", result: "'gender':'male','birthDate':'A'"),
        Case(
            "a value that was chosen again stays", "Patient.birthDate", "'birthDate':'A'",
            "'birthDate':'B'", "'birthDate':'C'", "'birthDate':'B'", result: "'birthDate':'B'"),
        Case(
            "the write's other changes stay", "Patient.name.family",
            "'name':[{'family':'A'}]", "'name':[{'family':'B'}],'gender':'male'",
            "'name':[{'given':['G'],'family':'B'}],'gender':'male'",
            result: "'name':[{'given':['G'],'family':'A'}],'gender':'male'"),
        Case(
            "a choice has one type", "Patient.deceased[x]", "'deceasedDateTime':'A'",
            "'deceasedBoolean':true", "'deceasedBoolean':true,'active':true",
            result: "'deceasedDateTime':'A','active':true"),
        Case(
            "a label returns beside a new tag", "Patient", "'meta':{'security':[{'code':'R'}]}", "",
            "'meta':{'tag':[{'code':'t'}]}",
            result: "'meta':{'tag':[{'code':'t'}],'security':[{'code':'R'}]}"),
        Case(
            "reordered items keep their own values", "Patient.address.postalCode",
            "'address':[{'city':'X','postalCode':'A'},{'city':'Y','postalCode':'B'}]",
            "'address':[{'city':'Y','postalCode':'b'},{'city':'X','postalCode':'a'}]",
            result: "'address':[{'city':'Y','postalCode':'B'},{'city':'X','postalCode':'A'}]"),
        Case(
            "a new unit beside a bad number", "Observation.value[x]",
            "'valueQuantity':{'value':5,'unit':'g'}", "'valueQuantity':{'value':5000,'unit':'g'}",
            "'valueQuantity':{'value':5000,'unit':'mg'}", result: nil),
        Case(
            "a bad number in another notation", "Observation.value[x]",
            "'valueQuantity':{'value':5}", "'valueQuantity':{'value':1.50}",
            "'valueQuantity':{'value':1.5}", result: nil),
        Case(
            "a conflict ends when its value is corrected", "Patient.address",
            "'address':[{'city':'X','postalCode':'A'}]",
            "'address':[{'city':'X','postalCode':'B'}]",
            "'address':[{'city':'Y','postalCode':'B'}]",
            "'address':[{'city':'Y','postalCode':'C'}]",
            result: "'address':[{'city':'Y','postalCode':'C'}]"),
        Case(
            "a lost item may have been entered again", "Patient.telecom",
            "'telecom':[{'system':'phone','value':'1'}]", "",
            "'telecom':[{'system':'phone','value':'2'}]", result: nil),
        Case(
            "a new address has no earlier postcode", "Patient.address.postalCode",
            "'address':[{'city':'X','postalCode':'A'}]",
            "'address':[{'city':'Y','postalCode':'b'}]",
            result: nil),
        Case(
            "one of two items that cannot be told apart is removed", "Patient.telecom",
            "'telecom':[{'value':'1'},{'value':'2'}]", "'telecom':[{'value':'x'},{'value':'y'}]",
            "'telecom':[{'value':'y'}]", result: nil),
        Case(
            "an item is added to a list in the wrong order", "Patient.name.given",
            "'name':[{'given':['A','B']}]", "'name':[{'given':['B','A']}]",
            "'name':[{'given':['B','A','C']}]", result: nil),
    ]

    @Test(arguments: cases) func merges(_ each: Case) throws {
        let type = String(each.element.prefix { $0 != "." })
        let selection = ElementSelection([each.element], of: type)
        let versions: [JSONObject] = try each.versions.map(JSONObject.init(members:))
        var trail = ElementTrail(from: versions[0], scope: selection)
        trail.take(versions[1], selected: selection)
        for version in versions.dropFirst(2) {
            trail.take(version, selected: ElementSelection([], of: type))
        }
        let expected = try JSONObject(members: each.result ?? each.versions[versions.count - 1])
        #expect(trail.corrected?.isSame(as: expected) == true, "\(trail)")
        #expect(trail.conflicts.isEmpty == (each.result != nil))
    }

    /// The oracle: each field has a value in the cluster, and one that its last honest writer gave it.
    private struct Model {
        /// By item and name. Item 0 is the Patient itself, and the others are its telecoms.
        typealias Fields = [Int: [String: String]]

        var actual: Fields = [
            0: ["birthDate": "b", "gender": "g"], 1: ["value": "v", "use": "u"],
        ]
        var clean: Fields = [0: ["birthDate": "b", "gender": "g"], 1: ["value": "v", "use": "u"]]
        /// An honest write has edited an item, and left an excluded value in it.
        var hasOverlap: Bool = false

        static func resource(_ fields: Fields, withIDs: Bool) -> JSONObject {
            func object(_ item: Int) -> JSONObject {
                let own: [String: String] = fields[item] ?? [:]
                var object = JSONObject(own.keys.sorted().map { .init($0, .string(own[$0] ?? "")) })
                if withIDs { object["id"] = .string("\(item)") }
                return object
            }
            var patient: JSONObject = object(0)
            patient["telecom"] = JSONValue(
                items: fields.keys.sorted().dropFirst().map { .object(object($0)) })
            return patient
        }
    }

    /// The result is the model's, or else the element is listed and left alone. Only an overlap or a list without ids may
    /// cause that.
    @Test func theResultEqualsItsModelOrIsAConflict() throws {
        var (exact, conflicts): (Int, Int) = (0, 0)
        for seed: UInt64 in 1...400 {
            var random = SeededGenerator(seed: seed)
            let (withIDs, isNarrow): (Bool, Bool) = (seed % 2 == 0, seed / 2 % 2 == 0)
            let bad = ElementSelection(
                ["Patient.birthDate", isNarrow ? "Patient.telecom.value" : "Patient.telecom"],
                of: "Patient")
            let none = ElementSelection([], of: "Patient")
            var model = Model()
            var trail = ElementTrail(
                from: Model.resource(model.actual, withIDs: withIDs), scope: bad)
            for step in 2..<12 {
                let item: Int = random.pick(model.actual.keys.sorted())
                let name: String = random.pick(
                    item == 0 ? ["birthDate", "gender"] : ["value", "use"])
                let action: Int = random.below(7)
                switch action {
                case 0, 1:
                    for each in model.actual.keys.sorted() where random.below(2) == 0 {
                        model.actual[each]?[each == 0 ? "birthDate" : "value"] =
                            "bad \(step) \(each)"
                    }
                    model.actual[0]?["gender"] = "\(step)"
                    model.clean[0]?["gender"] = "\(step)"
                case 2:
                    model.actual[step] = ["value": "v\(step)", "use": "u\(step)"]
                    model.clean[step] = model.actual[step]
                case 3 where item > 0: (model.actual[item], model.clean[item]) = (nil, nil)
                default:
                    let value: String? = item == 0 && random.below(4) == 0 ? nil : "new \(step)"
                    guard model.actual[item]?[name] != value else { continue }
                    model.actual[item]?[name] = value
                    model.clean[item]?[name] = value
                    if item > 0, model.actual[item] != model.clean[item] { model.hasOverlap = true }
                }
                trail.take(
                    Model.resource(model.actual, withIDs: withIDs),
                    selected: action < 2 ? bad : none)
            }
            var expected: JSONObject = Model.resource(model.clean, withIDs: withIDs)
            if trail.conflicts.isEmpty {
                if model.actual != model.clean { exact += 1 }
            } else {
                conflicts += 1
                try #require(!isNarrow && (model.hasOverlap || !withIDs), "seed \(seed)")
                try #require(Array(trail.conflicts.keys) == ["telecom"], "seed \(seed)")
                expected["telecom"] = trail.actual?["telecom"]
            }
            try #require(trail.corrected?.isSame(as: expected) == true, "seed \(seed): \(trail)")
            // The correction leaves nothing to do.
            trail.take(expected, selected: none)
            try #require(trail.corrected?.isSame(as: expected) == true, "seed \(seed)")
        }
        #expect(exact > 3 * conflicts && conflicts > 10, "\(exact) exact, \(conflicts) conflicts")
    }

    @Test func anExclusionNamesAnElementThatFHIRDefines() throws {
        let period: String = "a/b@c@\(epoch).."
        for (given, stored) in [
            ("Patient", "Patient"), ("Patient.name.family", "Patient.name.family"),
            ("Patient.deceased", "Patient.deceased[x]"),
            ("Patient.deceasedBoolean", "Patient.deceased[x]"),
            ("Observation.valueQuantity.unit", "Observation.valueQuantity.unit"),
        ] {
            let rule = try Exclusions.Rule(parsing: "\(period)/\(given)")
            #expect(rule.actor == "a/b@c" && rule.element == stored)
            #expect(try Exclusions.Rule(parsing: rule.argument) == rule)
            #expect(!Exclusions([rule]).excludes(actor: rule.actor, at: epoch))
        }
        for wrong in [
            "", "patient", "Patient.", "Patient.birthdate", "Patient.id", "Patient.birthDate.id",
            "Observation.value.unit", "Subscription", "Binary.data",
        ] {
            #expect(throws: BackupProblem.self) {
                try Exclusions.Rule(parsing: "\(period)/\(wrong)")
            }
        }
    }
}
