import FHIRValidation
import Foundation
import JSON
import Testing

@Suite struct LimitTests {
    @Test func errorsAreBoundedAndWarningsDoNotHideThem() {
        let blank = Array(repeating: JSONValue.string(" "), count: 500)
        let wrong = Array(repeating: JSONValue.bool(true), count: 500)
        let result = validator.validate([
            "resourceType": "Patient", "name": [["given": .array(blank), "prefix": .array(wrong)]],
        ])
        #expect(result.errors.count == ResourceValidator.issuesMax)
        #expect(result.issues.count == 2 * ResourceValidator.issuesMax + 1)
        #expect(result.issues.last?.message.contains("first 100 errors") == true)
    }

    @Test func quotedTextIsCut() {
        // One character of many scalars.
        let long = "a" + String(repeating: "\u{301}", count: 10_000)
        let object = JSONObject([
            .init("resourceType", "Patient"), .init("gender", .string(long)), .init(long, true),
        ])
        let errors = validator.validate(.object(object)).errors
        #expect(errors.count == 2 && errors.allSatisfy { $0.description.utf8.count < 600 })
    }

    @Test func deepNestingIsAnErrorEvenOnASmallStack() async {
        @Sendable func patient(depth: Int) -> JSONValue {
            var item: JSONValue = ["url": "urn:x", "valueCode": "a"]
            for _ in 1..<depth { item = ["url": "urn:x", "extension": [item]] }
            return ["resourceType": "Patient", "extension": [item]]
        }
        let codes: [[ValidationIssue.Code]] = await withCheckedContinuation { continuation in
            let thread = Thread {
                let limit = ResourceValidator.depthMax
                continuation.resume(
                    returning: [limit, limit + 1, 300].map {
                        validator.validate(patient(depth: $0)).errors.map(\.code)
                    })
            }
            thread.stackSize = 512 << 10
            thread.start()
        }
        #expect(codes == [[], [.tooCostly], [.tooCostly]])
    }

    private static func observation(_ count: Int, coding: (Int) -> String) throws -> JSONValue {
        let own = (0..<count).map(coding).joined(separator: ",")
        let components = (count..<2 * count).map { "{'code':{'coding':[\(coding($0))]}}" }.joined(
            separator: ",")
        return try json(
            "{'resourceType':'Observation','status':'final','valueString':'a','code':{'coding':[\(own)]},'component':[\(components)]}"
        )
    }

    /// Codings that differ only in a number have one digest, so obs-7 compares each pair.
    private static func collidingCoding(_ number: Int) -> String {
        "{'code':'a','extension':[{'url':'urn:e','valueInteger':\(number)}]}"
    }

    /// With `isBroken`, only the last item breaks the rule.
    @Test(arguments: ["obs-7", "ig-1", "ig-2"]) func invariantsTakeLinearSteps(rule: String) throws
    {
        func steps(_ count: Int, isBroken: Bool = false) throws -> Int {
            func list(_ item: (Int) -> String) -> String {
                (1...count).map(item).joined(separator: ",")
            }
            var resource = try Self.observation(count) {
                "{'code':'1:\(isBroken ? $0 % (2 * count - 1) : $0)'}"
            }
            if rule != "obs-7" {
                let uses = list {
                    let isWrong = isBroken && $0 == count
                    let link =
                        rule == "ig-1"
                        ? "'groupingId':'g\(isWrong ? 0 : $0)'"
                        : "'fhirVersion':['\(isWrong ? "3.0.1" : "4.0.1")']"
                    return "{'reference':{'display':'r'},\(link)}"
                }
                let (versions, groups) = (
                    list { _ in "'4.0.0'" }, list { "{'id':'g\($0)','name':'n'}" }
                )
                resource = try json(
                    "{'resourceType':'ImplementationGuide','url':'urn:g','name':'Guide','status':'draft','packageId':'p','fhirVersion':[\(versions),'4.0.1'],'definition':{'grouping':[\(groups)],'resource':[\(uses)]}}"
                )
            }
            let budget = ValidationBudget()
            let named: [Bool] = validator.validate(resource, budget: budget).errors.map {
                $0.message.contains("\(rule) is not met")
            }
            #expect(named == (isBroken ? [true] : []))
            return budget.used
        }
        let (few, many) = try (steps(100, isBroken: true), steps(1_000))
        #expect(many < 11 * few)
    }

    @Test func anInvariantThatIsTooCostlyRejects() throws {
        let result = validator.validate(try Self.observation(1_000, coding: Self.collidingCoding))
        #expect(result.errors.map(\.code) == [.tooCostly])
    }

    /// Few elements, but obs-7 takes many FHIRPath steps for them.
    @Test func invariantsCountTowardsTheBudget() throws {
        let observation = try Self.observation(100, coding: Self.collidingCoding)
        let budget = ValidationBudget(limit: 20_000)
        _ = validator.validate(observation, budget: budget)
        let next = validator.validate(observation, budget: budget)
        #expect(next.errors.map(\.code) == [.tooCostly])
        #expect(next.errors.first?.message.contains("20000 steps") == true)
    }

    @Test func damagedResourcesGiveBoundedValidOutcomes() throws {
        let cases =
            ReferenceTests.contained + ReferenceTests.nested + StructureTests.primitiveExtensions
        let seeds = try (cases + InvariantTests.published + InvariantTests.corrected).map {
            try json($0.text)
        }
        var generator = SplitMix(state: 1)
        for round in 0..<1_500 {
            let other = seeds.randomElement(using: &generator) ?? .null
            let damaged = damage(seeds[round % seeds.count], with: other, using: &generator)
            #expect(fuzzValidator(damaged.serialized()), "round \(round)")
        }
    }

    /// Replaces, wraps or renames one part of a value.
    private func damage(
        _ value: JSONValue, with other: JSONValue, using generator: inout SplitMix
    ) -> JSONValue {
        let descends = Int.random(in: 0..<8, using: &generator) > 0
        if descends, var members = value.object?.members, !members.isEmpty {
            let at = Int.random(in: members.indices, using: &generator)
            if Int.random(in: 0..<8, using: &generator) == 0 {
                members[at].name = "_" + members[at].name
            } else {
                members[at].value = damage(members[at].value, with: other, using: &generator)
            }
            return .object(JSONObject(members))
        }
        if descends, var items = value.array, !items.isEmpty {
            let at = Int.random(in: items.indices, using: &generator)
            items[at] = damage(items[at], with: other, using: &generator)
            return .array(items)
        }
        let replacements: [JSONValue] = [
            .null, [], [:], "", "#", true, .number("-1e999"), [value, value], [.null], other,
        ]
        return replacements.randomElement(using: &generator) ?? .null
    }
}
