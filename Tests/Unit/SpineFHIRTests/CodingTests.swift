import Foundation
import JSON
import Primitives
import Testing

@testable import SpineFHIR

/// Random values from a seed.
struct Chance {
    var generator: SeededGenerator

    init(seed: UInt64) { generator = SeededGenerator(seed: seed) }

    mutating func below(_ limit: Int) -> Int { Int.random(in: 0..<limit, using: &generator) }

    mutating func list<Value>(_ make: (inout Chance) -> Value) -> [Value] {
        (0..<below(4)).map { _ in make(&self) }
    }

    mutating func text() -> String {
        let pieces = [
            "a", "Z", "0", " ", "\"", "\\", "/", "\n", "\r", "\0", "é", "e\u{301}", "\u{301}", "😀",
            "+", "%", "&",
            "=", "#", "?", ",", "|", "$",
        ]
        return (0..<below(6)).map { _ in pieces[below(pieces.count)] }.joined()
    }

    mutating func lexeme() -> String {
        func digits(_ count: Int) -> String {
            (0..<count).map { _ in "\(below(3) * below(5))" }.joined()
        }
        let whole = below(3) == 0 ? "0" : "\(1 + below(9))" + digits(below(45))
        let fraction = below(3) == 0 ? "" : "." + digits(1 + below(45))
        return ["", "-"][below(2)] + whole + fraction + ["", "", "e5", "E+400", "e-07"][below(5)]
    }

    mutating func value(depth: Int = 0) -> JSONValue {
        switch below(depth < 4 ? 7 : 4) {
        case 0: return [.null, true, false][below(3)]
        case 1: return .string(text())
        case 2, 3: return .number(lexeme())
        case 4: return .array(list { $0.value(depth: depth + 1) })
        default:
            var object = JSONObject()
            for name in list({ $0.text() }) { object[name] = value(depth: depth + 1) }
            return .object(object)
        }
    }
}

/// Has each kind of property that synthesized conformances code differently.
private struct Sample: Codable, Equatable {
    enum Status: String, Codable { case active, retired }
    enum Choice: Codable, Equatable {
        case none
        case pair(Int8, String)
    }

    var text: String
    var flag: Bool
    var integer: Int64
    var unsigned: UInt64
    var real: Double
    var decimal: Decimal
    var optional: String?
    var sparse: [Int?]
    var status: Status
    var choice: Choice
    var data: Data
    var table: [String: [Int]]
    var children: [Sample]

    init(_ chance: inout Chance, depth: Int = 0) {
        (text, flag) = (chance.text(), chance.below(2) == 0)
        (integer, unsigned) = (
            Int64(truncatingIfNeeded: chance.generator.next()), chance.generator.next()
        )
        let bits = Double(bitPattern: chance.generator.next())
        real = bits.isFinite ? bits : 0.1
        decimal = Decimal(chance.below(2_000_000) - 1_000_000) / 1_000
        optional = chance.below(2) == 0 ? nil : chance.text()
        sparse = chance.list { $0.below(2) == 0 ? nil : $0.below(9) }
        status = chance.below(2) == 0 ? .active : .retired
        choice = chance.below(2) == 0 ? .none : .pair(Int8(chance.below(256) - 128), chance.text())
        data = Data(chance.text().utf8)
        table = Dictionary(chance.list { ("k\($0.below(9))", $0.list { $0.below(9) }) }) { $1 }
        children = depth < 2 ? chance.list { Sample(&$0, depth: depth + 1) } : []
    }
}

@Suite struct CodingTests {
    private func parsed(_ text: String) throws -> FHIRJSON { try FHIRJSON(parsing: text.utf8) }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func anyJSONSurvivesInsideACodableTypeByteForByte(seed: UInt64) throws {
        struct Holder: Codable {
            var decimals: [FHIRDecimal]
            var any: FHIRJSON
        }
        var chance = Chance(seed: seed)
        for _ in 0..<250 {
            let decimals = JSONValue.array(chance.list { .number($0.lexeme()) })
            let bytes = (["decimals": decimals, "any": chance.value()] as JSONValue).serialized()
            let holder: Holder = try FHIRJSON(parsing: bytes).decode()
            #expect(try FHIRJSON(encoding: holder).bytes == bytes)
        }
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func theCodersAgreeWithFoundation(seed: UInt64) throws {
        var chance = Chance(seed: seed)
        for _ in 0..<40 {
            let sample = Sample(&chance)
            let ours = try FHIRJSON(encoding: sample).bytes
            #expect(try FHIRJSON(parsing: ours).decode(as: Sample.self) == sample)
            #expect(try JSONDecoder().decode(Sample.self, from: Data(ours)) == sample)
            #expect(
                try FHIRJSON(parsing: JSONEncoder().encode(sample)).decode(as: Sample.self)
                    == sample)
        }
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func aDamagedMemberIsDecodedOrNamed(seed: UInt64) throws {
        var chance = Chance(seed: seed)
        var refusals = 0
        for _ in 0..<250 {
            var json = try FHIRJSON(encoding: Sample(&chance, depth: 2))
            let name = json.names[chance.below(json.names.count)]
            json[name] = FHIRJSON(value: chance.value(depth: 2))
            do { _ = try json.decode(as: Sample.self) } catch {
                #expect(error.message.hasPrefix("cannot decode Sample: \(name)"))
                refusals += 1
            }
        }
        #expect(refusals > 100)
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func datesKeepTheirMilliseconds(seed: UInt64) throws {
        var chance = Chance(seed: seed)
        for _ in 0..<100 {
            let milliseconds = chance.below(4_000_000_000_000)
            let json = try FHIRJSON(
                encoding: Date(timeIntervalSince1970: Double(milliseconds) / 1_000))
            let read: Date = try json.decode()
            #expect(Int((read.timeIntervalSince1970 * 1_000).rounded()) == milliseconds)
        }
    }

    @Test func instantsMayHaveAnyZoneAndFraction() throws {
        let texts: FHIRJSON = ["1970-01-01T01:00:01+01:00", "1970-01-01T00:00:01.250000Z"]
        #expect(try texts.decode(as: [Date].self).map(\.timeIntervalSince1970) == [1, 1.25])
        #expect(throws: FHIRError.self) { try FHIRJSON("1970-01").decode(as: Date.self) }
    }

    @Test(arguments: ["", "1.", ".5", "+1", "01", "1,5", " 1", "1 ", "NaN", "\"1\"", "1,\"a\":2"])
    func aDecimalIsOneJSONNumber(text: String) {
        #expect(throws: FHIRError.self) { try FHIRDecimal(parsing: text) }
    }

    @Test func errorsNameTheElementButNotItsValue() throws {
        let failure = #expect(throws: FHIRError.self) {
            try parsed(#"{"a": ["active", "secret"]}"#).decode(as: [String: [Sample.Status]].self)
        }
        #expect(failure?.message.contains("a[1]") == true)
        #expect(failure?.message.contains("secret") == false)
        let infinite = #expect(throws: FHIRError.self) {
            try FHIRJSON(encoding: ["x": [Double.nan]])
        }
        #expect(infinite?.message.contains("x[0]: JSON has no infinity") == true)
        for number in ["128", "1.5"] {
            #expect(throws: FHIRError.self) { try parsed(number).decode(as: Int8.self) }
        }
    }

    @Test func aCycleIsAnError() {
        final class Link: Encodable { var next: Link? }
        let link = Link()
        link.next = link
        defer { link.next = nil }
        #expect(throws: FHIRError.self) { try FHIRJSON(encoding: link) }
    }

    /// Libraries of FHIR models have a class for each resource, which share one object with their superclasses.
    @Test func containersForOneObjectAreMerged() throws {
        struct Layered: Encodable {
            func encode(to encoder: any Encoder) throws {
                try ["a": 1].encode(to: encoder)
                try ["b": FHIRDecimal("1.50")].encode(to: encoder)
            }
        }
        #expect(try FHIRJSON(encoding: Layered()).description == #"{"a":1,"b":1.50}"#)
    }

    @Test func otherCodersKeepTheValues() throws {
        let json = try parsed(#"{"a":[1.50,true,null,"x"],"b":{}}"#)
        let copy = try JSONDecoder().decode(FHIRJSON.self, from: JSONEncoder().encode(json))
        #expect(copy.description == #"{"a":[1.5,true,null,"x"],"b":{}}"#)
    }

    @Test func subscriptsReadAndWritePaths() {
        var patient: FHIRJSON = ["id": "1", "gender": .null]
        patient["name"][0]["given"][0] = "Ada"
        patient["id"] = .null
        #expect(patient.description == #"{"name":[{"given":["Ada"]}]}"#)
        #expect(patient["name"][3]["family"].isNull)
    }
}
