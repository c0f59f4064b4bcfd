import FHIRPath
import FHIRSchema
import Foundation
import JSON
import Testing

/// Index terms are extracted by direct paths, so these must select exactly what the evaluator does.
@Suite struct DirectPathTests {
    private struct Comparison {
        private var paths: [String: [(FHIRPathExpression, DirectPath)]] = [:]
        private var leading: [String: [(FHIRPathExpression, Int)]] = [:]
        var (items, declined, skipped) = (0, 0, 0)

        private static let conditions = [
            "identifier.where(system = 'text').value", "identifier[0].where(use = 'text')",
            "identifier.where(use = 'text')[0]", "meta.where(versionId = 'text')",
            "name.where(given = 'text')", "value.ofType(Quantity).where(code = 'text')",
            "identifier.where(use = 'text').where(value = 'text')",
            "identifier.where(use = 'text').exists() and true", "value.exists() and (1 | 2)",
        ]

        /// Each element, each type of a choice, the operands of the search parameters, and `conditions`.
        private static func expressions(on type: TypeDefinition) -> [FHIRPathExpression] {
            let operands = Schema.r4.searchParameters(of: type).flatMap {
                ($0.expression ?? "").components(separatedBy: " | ")
            }
            let elements = type.elements.flatMap { element in
                [element.name] + element.types.map { "\(element.name).ofType(\($0.type.code))" }
            }
            return (operands + elements + conditions).compactMap { try? FHIRPathExpression($0) }
        }

        /// An absent leading element must mean an empty result.
        private mutating func checkLeadingElements(of node: FHIRNode) {
            if leading[node.type.name] == nil {
                leading[node.type.name] = Self.expressions(on: node.type).compactMap { expression in
                    expression.leadingElement(of: node.type).map { (expression, $0.position) }
                }
            }
            let present = node.presentElements
            for (expression, position) in leading[node.type.name]!
            where present >> position & 1 == 0 {
                if (try? expression.evaluate(on: node))?.isEmpty == false {
                    Issue.record("\(expression.text)")
                }
                skipped += 1
            }
        }

        mutating func check(_ node: FHIRNode) throws {
            checkLeadingElements(of: node)
            if paths[node.type.name] == nil {
                paths[node.type.name] = Self.expressions(on: node.type).compactMap { expression in
                    DirectPath(expression, on: node.type).map { (expression, $0) }
                }
            }
            for (expression, path) in paths[node.type.name]! {
                guard let result = path.follow(from: node) else {
                    declined += 1
                    continue
                }
                let evaluated = try expression.evaluate(on: node)
                let (found, expected) = (result.compactMap(\.node), evaluated.compactMap(\.node))
                if result.map(\.json) != evaluated.map(\.json) {
                    Issue.record("\(expression.text)")
                }
                let isSame = found.elementsEqual(expected) {
                    $0.json == $1.json && $0.type === $1.type && $0.location == $1.location
                        && $0.primitiveElement == $1.primitiveElement
                        && $0.property?.choice == $1.property?.choice
                }
                if !isSame { Issue.record("\(expression.text) on \(node.json["id"] ?? .null)") }
                items += found.count
            }
        }
    }

    @Test func agreesOnRandomAndMalformedResources() throws {
        var generator = TestGenerator(state: 1)
        func value(of type: TypeDefinition, depth: Int) -> JSONValue {
            switch generator.next() % 10 {
            case 0: return .null
            case 1: return "text"
            case 2, 3:
                return .array((0..<generator.next() % 3).map { _ in value(of: type, depth: depth) })
            default: return depth > 2 ? true : .object(object(of: type, depth: depth + 1))
            }
        }
        func object(of type: TypeDefinition, depth: Int) -> JSONObject {
            var object = JSONObject(type.kind == .resource ? ["resourceType": "Patient"] : [:])
            for property in type.elements.flatMap(\.properties).shuffled(using: &generator).prefix(
                8)
            {
                let prefix = generator.next() % 12 == 0 ? "_" : ""
                object[prefix + property.name] = value(of: property.type, depth: depth)
            }
            return object
        }
        var comparison = Comparison()
        for name in ["Observation", "Patient", "Bundle", "MedicationRequest", "Group"] {
            let type = try #require(Schema.r4.resourceType(named: name))
            for _ in 0..<60 {
                try comparison.check(FHIRNode(.object(object(of: type, depth: 0)), type: type))
            }
        }
        #expect(comparison.items > 3_000 && comparison.declined > 0 && comparison.skipped > 3_000)
    }

    @Test(SharedData.required) func agreesOnThePublishedResources() throws {
        func files(_ folder: String) throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: SharedData.root.path + "/" + folder)
                .sorted().map { folder + "/" + $0 }
        }
        var comparison = Comparison()
        let entries = try FHIRPathExpression("entry.resource")
        for file in try files("r4-examples") + files("synthea").prefix(3) {
            let root = try SharedData.resource(file)
            for node in try [root] + entries.evaluate(on: root).compactMap(\.node) {
                try comparison.check(node)
            }
        }
        #expect(comparison.items > 20_000 && comparison.declined < comparison.items / 10)
    }

    @Test(arguments: [
        "Observation.value.unit", "Observation.contained.id", "Observation.status.extension",
        "Observation.contained.ofType(Patient)", "Patient.id", "Observation.valueString",
        "code.coding.first()", "code | value", "%resource.code", "ofType(Observation)",
    ])
    func otherExpressionsHaveNone(_ text: String) throws {
        let type = try #require(Schema.r4.resourceType(named: "Observation"))
        #expect(DirectPath(try FHIRPathExpression(text), on: type) == nil)
    }

    @Test(
        arguments: [
            ("Patient.telecom.where(system = 'email').value", "telecom"),
            ("Patient.extension('http://example.org').value", "extension"),
            ("deceased.ofType(boolean)", "deceased"),
            ("Patient.deceased.exists()", nil), ("name | address", nil),
            ("where(active).name", nil), ("Patient", nil),
        ] as [(String, String?)])
    func leadingElement(_ text: String, _ expected: String?) throws {
        let type = try #require(Schema.r4.resourceType(named: "Patient"))
        #expect(try FHIRPathExpression(text).leadingElement(of: type)?.name == expected)
    }

    /// The expressions of R4's parameters `phone` and `deceased`.
    @Test func decidesPatientsConditionsWithoutTheEvaluator() throws {
        let type = try #require(Schema.r4.resourceType(named: "Patient"))
        func follow(_ text: String, _ patient: JSONValue) throws -> [JSONValue]? {
            let path = try #require(DirectPath(try FHIRPathExpression(text), on: type))
            return path.follow(from: FHIRNode(patient, type: type))?.map(\.json)
        }
        let phones = "Patient.telecom.where(system='phone')"
        let phone: JSONValue = ["system": "phone", "value": "1"]
        #expect(
            try follow(phones, ["telecom": [["system": "email"], phone, ["value": "2"]]]) == [phone]
        )
        #expect(try follow(phones, ["telecom": [["system": ["phone"]]]]) == nil)
        #expect(try follow(phones, ["telecom": .array(Array(repeating: phone, count: 600))]) == nil)
        let deceased = "Patient.deceased.exists() and Patient.deceased != false"
        #expect(try follow(deceased, ["active": true]) == [false])
        #expect(try follow(deceased, ["deceasedBoolean": true]) == nil)
        #expect(try follow(deceased, ["_deceasedBoolean": ["id": "a"]]) == nil)
    }

    @Test func leavesOtherTypesAndLargeResourcesToTheEvaluator() throws {
        let type = try #require(Schema.r4.resourceType(named: "Patient"))
        let path = try #require(DirectPath(try FHIRPathExpression("name.given"), on: type))
        func patient(names: Int) -> FHIRNode {
            FHIRNode(["name": .array(Array(repeating: ["given": ["A"]], count: names))], type: type)
        }
        #expect(path.follow(from: patient(names: 100))?.count == 100)
        #expect(path.follow(from: patient(names: 20_000)) == nil)
        #expect(path.follow(from: try resource(#"{"resourceType":"Person"}"#)) == nil)
    }
}
