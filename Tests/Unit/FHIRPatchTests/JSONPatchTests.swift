import FHIRPath
import Foundation
import JSON
import Testing

@Suite struct JSONPatchTests {
    private static let document = "{'a':[1,2],'b':{'c':1.50}}"

    private func apply(_ operations: String, to document: String = document) throws -> JSONValue {
        try JSONPatch(json("[\(operations)]")).applied(to: json(document))
    }

    private static let successes = [
        ("{'op':'add','path':'/a/-','value':3,'note':0}", "{'a':[1,2,3],'b':{'c':1.50}}"),
        ("{'op':'add','path':'/a/2','value':null}", "{'a':[1,2,null],'b':{'c':1.50}}"),
        ("{'op':'add','path':'/a/0','value':[0]}", "{'a':[[0],1,2],'b':{'c':1.50}}"),
        ("{'op':'add','path':'/a','value':0}", "{'a':0,'b':{'c':1.50}}"),
        ("{'op':'add','path':'/b/~01~1','value':0}", "{'a':[1,2],'b':{'c':1.50,'~1/':0}}"),
        ("{'op':'add','path':'/b/','value':0}", "{'a':[1,2],'b':{'c':1.50,'':0}}"),
        ("{'op':'replace','path':'','value':[]}", "[]"),
        ("{'op':'replace','path':'/a/1','value':0}", "{'a':[1,0],'b':{'c':1.50}}"),
        ("{'op':'remove','path':'/a/0'},{'op':'remove','path':'/b/c'}", "{'a':[2],'b':{}}"),
        ("{'op':'move','from':'/a/0','path':'/a/1'}", "{'a':[2,1],'b':{'c':1.50}}"),
        ("{'op':'move','from':'/b/c','path':'/b'}", "{'a':[1,2],'b':1.50}"),
        ("{'op':'move','from':'/a','path':'/ab'}", "{'b':{'c':1.50},'ab':[1,2]}"),
        ("{'op':'move','from':'/a','path':'/a'}", document),
        ("{'op':'copy','from':'/b','path':'/b/d'}", "{'a':[1,2],'b':{'c':1.50,'d':{'c':1.50}}}"),
        ("{'op':'test','path':'','value':{'b':{'c':15e-1},'a':[1.0,2]}}", document),
    ]

    @Test(arguments: successes) func applies(operations: String, expected: String) throws {
        #expect(try apply(operations) == json(expected))
    }

    @Test(arguments: [
        ("1", PatchError.Kind.malformed, "'op' is missing"),
        ("{'op':'merge','path':''}", .malformed, "unknown op 'merge'"),
        ("{'op':'add','path':'/a'}", .malformed, "'value' is missing"),
        ("{'op':'copy','path':'/a'}", .malformed, "'from' is missing"),
        ("{'op':'remove','path':'a'}", .malformed, "must begin with '/'"),
        ("{'op':'remove','path':'/a~'}", .malformed, "'~' must precede"),
        ("{'op':'move','from':'/b','path':'/b/d'}", .malformed, "into itself"),
        ("{'op':'add','path':'/x/y','value':0}", .notApplicable, "parent of '/x/y' does not"),
        ("{'op':'add','path':'/b/c/d','value':0}", .notApplicable, "not an object or an array"),
        ("{'op':'add','path':'/a/3','value':0}", .notApplicable, "from 0 to 2"),
        ("{'op':'add','path':'/a/-1','value':0}", .notApplicable, "from 0 to 2"),
        ("{'op':'remove','path':'/a/01'}", .notApplicable, "does not exist"),
        ("{'op':'remove','path':'/a/-'}", .notApplicable, "does not exist"),
        ("{'op':'remove','path':''}", .notApplicable, "whole document"),
        ("{'op':'replace','path':'/a/2','value':0}", .notApplicable, "does not exist"),
        ("{'op':'replace','path':'/x','value':0}", .notApplicable, "does not exist"),
        ("{'op':'move','from':'/x','path':'/x'}", .notApplicable, "does not exist"),
        ("{'op':'test','path':'/x','value':null}", .testFailed, "does not exist"),
        ("{'op':'test','path':'/a','value':[2,1]}", .testFailed, "another value"),
        ("{'op':'test','path':'/a','value':[1]}", .testFailed, "another value"),
        ("{'op':'test','path':'/b','value':{'d':1.50}}", .testFailed, "another value"),
        ("{'op':'test','path':'/b/c','value':'1.50'}", .testFailed, "another value"),
    ])
    func rejects(operation: String, kind: PatchError.Kind, phrase: String) {
        let error = #expect(throws: PatchError.self) {
            try apply("{'op':'test','path':'/a/0','value':1}," + operation)
        }
        #expect(error?.kind == kind && error?.message.hasPrefix("operation 1: ") == true)
        #expect(error?.message.contains(phrase) == true)
    }

    @Test(arguments: [
        ("100", "1E+2", true), ("-0", "0.0e5", true), ("0.010", "1e-2", true), ("1", "-1", false),
        ("10", "1", false), ("9007199254740993", "9007199254740992", false),
        ("1e99999999999", "1e99999999998", false),
    ])
    func numbersAreComparedExactly(a: String, b: String, isEqual: Bool) {
        #expect(((try? apply("{'op':'test','path':'','value':\(a)}", to: b)) != nil) == isEqual)
    }

    @Test func limits() {
        func message(_ operation: String, times: Int, on document: String) -> String {
            let error = #expect(throws: PatchError.self) {
                try apply(
                    Array(repeating: operation, count: times).joined(separator: ","), to: document)
            }
            #expect(error?.kind == .tooCostly)
            return error?.message ?? ""
        }
        let double = "{'op':'copy','from':'','path':'/-'}"
        let long = "['\(String(repeating: "x", count: 10_000))']"
        let wide = "[\(String(repeating: "0,", count: 20_000))0]"
        let replace = "{'op':'replace','path':'/0','value':1}"
        #expect(message(double, times: 1_001, on: "[]").contains("1001 operations"))
        #expect(message(double, times: 60, on: long).contains("copies more than"))
        #expect(message(replace, times: 1_000, on: wide).contains("steps"))
        let deepen = "{'op':'copy','from':'','path':'/a'}"
        #expect(message(deepen, times: 200, on: "{}").hasPrefix("operation 99: the nesting"))
    }

    @Test func damagedInput() throws {
        var generator = SplitMix(state: 1)
        let seeds = try Self.successes.map { try json("[[\($0.0)],\(Self.document)]") }
        for round in 0..<2_000 {
            #expect(
                fuzzPatch(generator.damage(seeds[round % seeds.count]).serialized()), "\(round)")
        }
    }
}
