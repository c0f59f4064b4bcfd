import FHIRPath
import FHIRSchema
import JSON
import Testing

@testable import FHIRValidation

/// FHIRPath must give true for each value that a shortcut passes.
@Suite struct ValueShortcutTests {
    private var generator = SplitMix(state: 1)
    private var passed: Set<String> = []

    private mutating func pick(_ choices: String...) -> String {
        choices.randomElement(using: &generator) ?? ""
    }

    private mutating func compare(
        _ invariants: [CompiledInvariant], on value: JSONValue, of type: TypeDefinition
    ) throws {
        let node = FHIRNode(value, type: type)
        for invariant in invariants
        where invariant.valueShortcut?.holds(for: value, given: node.presentElements) == true {
            let result: Bool? = try invariant.expression.evaluateBoolean(
                on: node, in: FHIRPathEnvironment(resource: node))
            #expect(result == true, "\(invariant.definition.key): \(value)")
            passed.insert(invariant.definition.key)
        }
    }

    private mutating func compare(_ name: String, _ members: [String]) throws {
        let type: TypeDefinition = try #require(Schema.r4.type(named: name))
        let value: JSONValue = try json(
            "{\(members.filter { !$0.isEmpty }.joined(separator: ","))}")
        try compare(RuleTable.r4.types[type.index].invariants, on: value, of: type)
    }

    private mutating func entry() -> [String] {
        [
            "'id':'e'",
            pick(
                "", "'fullUrl':'urn:a'", "'fullUrl':'urn:a1'", "'fullUrl':'urn:b'",
                "'fullUrl':'http://h/Patient/1/_history/1'"),
            pick(
                "", "'resource':{'resourceType':'MessageHeader'}",
                "'resource':{'resourceType':'Patient'}",
                "'resource':{'resourceType':'Patient','meta':{'versionId':'1'}}"),
            pick("", "", "'request':{'method':'GET','url':'Patient'}"),
            pick("", "", "'response':{'status':'200'}"), pick("", "", "'search':{'mode':'match'}"),
        ].filter { !$0.isEmpty }
    }

    @Test mutating func bundles() throws {
        for _ in 0..<1_000 {
            var entries: [String] = []
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                let members: [String] = entry()
                try compare("Bundle.entry", members)
                entries.append("{\(members.joined(separator: ","))}")
            }
            let type: String = pick(
                "document", "message", "transaction", "transaction-response", "batch",
                "batch-response",
                "history", "searchset", "collection")
            try compare(
                "Bundle",
                [
                    "'resourceType':'Bundle','type':'\(type)'",
                    entries.isEmpty ? "" : "'entry':[\(entries.joined(separator: ","))]",
                ])
        }
        #expect(passed == Set([2, 3, 4, 7, 8, 9, 10, 11, 12].map { "bdl-\($0)" }))
    }

    private mutating func time() -> String {
        let day: String = pick("2016-12-31", "2017-01-01")
        let clock: String =
            pick("00:00:00", "23:59:59", "23:59:60") + pick("", ".1", ".5", ".123456")
        let instant: String = day + "T" + clock + pick("Z", "Z", "+00:00", "+01:00", "-01:00")
        return pick("2016", "2017", "2016-12", day, instant, instant, instant, instant, instant)
    }

    @Test mutating func periods() throws {
        for _ in 0..<10_000 {
            let (start, end): (String, String) = (time(), time())
            try compare("Period", ["'start':'\(start)','end':'\(end)'"])
        }
        #expect(passed == ["per-1"])
    }

    @Test mutating func parametersAndOrganisations() throws {
        let organisation: TypeDefinition = try #require(Schema.r4.type(named: "Organization"))
        for _ in 0..<100 {
            let parameter: [String] = [
                pick("", "'valueCode':'a'"), pick("", "'resource':{'resourceType':'Patient'}"),
                pick("", "'part':[{'name':'a','valueCode':'a'}]"),
            ]
            try compare("Parameters.parameter", parameter)
            let names: [String] = [
                pick("", "'name':'a'"), pick("", "'identifier':[{'value':'a'}]"),
            ]
            try compare("Organization", names)
            let name: String = pick("telecom", "address")
            let property: Property = try #require(organisation.property(named: name))
            let value: JSONValue = try json(pick("{'id':'a'}", "{'use':'home'}", "{'use':'work'}"))
            try compare(
                RuleTable.r4.elementInvariants[property.element.index], on: value, of: property.type
            )
        }
        #expect(passed == ["inv-1", "org-1", "org-2", "org-3"])
    }
}
