import FHIRPath
import FHIRSchema
import Foundation
import JSON
import Testing

/// The invariants and search parameters that R4 publishes.
@Suite struct R4ExpressionTests {
    private let schema = Schema.r4

    private func compileAll() throws -> [String: FHIRPathExpression] {
        let invariants = schema.types.flatMap(\.invariants) + schema.elements.flatMap(\.invariants)
        var texts = Set(invariants.map(\.expression))
        for parameter in schema.searchParameters {
            texts.formUnion(parameter.components.map(\.expression))
            if let text = parameter.expression { texts.insert(text) }
        }
        return try Dictionary(uniqueKeysWithValues: texts.map { ($0, try FHIRPathExpression($0)) })
    }

    @Test func allCompile() throws {
        #expect(try compileAll().count > 1_400)
    }

    @Test func invariantsPassTheStrictCheck() throws {
        var rejected: Set<String> = []
        for type in schema.types {
            for invariant in type.invariants.dropFirst(type.base?.invariants.count ?? 0) {
                let expression = try FHIRPathExpression(invariant.expression)
                do { try expression.check(against: type) } catch {
                    rejected.insert("\(invariant.key): \(error)")
                }
            }
        }
        // An error in R4: the rule was copied from types that have a name.
        #expect(rejected == ["cid-0: ChargeItemDefinition has no element 'name'"])
    }

    @Test(SharedData.required) func allEvaluateOnTheExamples() throws {
        let compiled = try compileAll()
        let descendants = try FHIRPathExpression("descendants()")
        var environment = FHIRPathEnvironment()
        environment.resolve = FHIRNode.placeholder(forReference:)
        environment.htmlChecks = { $0.hasPrefix("<div") }
        var (held, extracted) = (0, 0)
        var violated: Set<String> = []
        let files = try FileManager.default.contentsOfDirectory(
            atPath: SharedData.root.path + "/r4-examples")
        for file in files.sorted() {
            func evaluate(_ text: String, on node: FHIRNode) -> FHIRPathCollection {
                do {
                    return try compiled[text]!.evaluate(on: node, in: environment)
                } catch {
                    Issue.record("\(file), \(node.location), \(text): \(error)")
                    return []
                }
            }
            let root = try SharedData.resource("r4-examples/" + file)
            for node in try [root] + descendants.evaluate(on: root).compactMap(\.node) {
                for rule in node.type.invariants + (node.property?.element.invariants ?? []) {
                    let result = evaluate(rule.expression, on: node).first?.json
                    if result == true { held += 1 }
                    if result == false, rule.severity == .error { violated.insert(rule.key) }
                }
                guard node.type.kind == .resource else { continue }
                for parameter in schema.searchParameters(of: node.type) {
                    guard let text = parameter.expression else { continue }
                    for value in evaluate(text, on: node).compactMap(\.node) {
                        extracted += 1
                        for part in parameter.components {
                            _ = evaluate(part.expression, on: value)
                        }
                    }
                }
            }
        }
        // An error in R4: que-7 tests for System.Boolean where it means FHIR.boolean.
        #expect(violated == ["que-7"])
        #expect(held > 20_000 && extracted > 2_000)
    }
}
