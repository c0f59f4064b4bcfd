import FHIRValidation
import JSON
import Testing

@Suite struct PrimitiveTests {
    private func isValid(_ type: String, _ value: JSONValue) -> Bool {
        let parameter = JSONObject([.init("name", "p"), .init("value" + type, value)])
        return validator.validate(["resourceType": "Parameters", "parameter": [.object(parameter)]])
            .isValid
    }

    /// The type, then valid and invalid values, each separated by `|`.
    static let strings: [[String]] = [
        [
            "Date", "1984|1984-03|2024-02-29|2000-02-29|0001-01-01",
            "31/01/1984|0000|84|1984-3|1984-13|1984-00|2023-02-29|1900-02-29|1984-04-31|1984-01-00|"
                + "1984-|1984-01-01T10:00:00Z| 1984|١٩٨٤",
        ],
        [
            "DateTime", "2024|2024-03-01T09:30:00Z|2016-12-31T23:59:60.123456+14:00",
            "2024-03-01T09:30:00|2024-03-01T09:30Z|2024-03-01T24:00:00Z|2024-03T09:30:00Z|"
                + "2024-03-01T09:30:00+14:01|2024-03-01T09:30:00.Z|2024-03-01 09:30:00Z|"
                + "2024-03-01Z|2024-03-01T09:30:00+0100|2024-03-01T09:30:00Zx",
        ],
        ["Instant", "2024-03-01T09:30:00-05:30", "2024|2024-03|2024-03-01"],
        ["Time", "00:00:00|23:59:59.5", "09:30|24:00:00|09:60:00|09:30:61|09:30:00Z"],
        ["Code", "a|a b", " a|a |a  b"],
        [
            "Id", "a-B.1|" + String(repeating: "a", count: 64),
            "a_b|é|" + String(repeating: "a", count: 65),
        ],
        [
            "Uri", "a|urn:uuid:C757873D-ec9a-4326-a141-556f43239520|http://a/b?c=%20",
            "a b|urn:uuid:1",
        ],
        ["Oid", "urn:oid:2.16.0", "2.16|urn:oid:3.1|urn:oid:1|urn:oid:1.02|urn:oid:1..2|urn:oid:"],
        [
            "Uuid", "urn:uuid:c757873d-ec9a-4326-a141-556f43239520",
            "urn:uuid:C757873D-ec9a-4326-a141-556f43239520|c757873d-ec9a-4326-a141-556f43239520|"
                + "urn:uuid:c757873dec9a-4326-a141-556f43239520-",
        ],
        ["Base64Binary", "YQ==|YWI=|+/9j\nYWJj", "YQ|Y===|YQ==YQ==|YW-_| "],
    ]

    static let numbers: [[String]] = [
        [
            "Integer", "0|-2147483648|2147483647",
            "2147483648|-2147483649|1.0|1e2|01|-|99999999999999999999",
        ],
        ["UnsignedInt", "0|1", "-1|-0"],
        ["PositiveInt", "1", "0|-1"],
        ["Decimal", "0|-1.50|1E+400|1e-2", "1.|.5|01|1e|NaN|+1"],
    ]

    private func check(_ row: [String], _ make: @escaping (String) -> JSONValue) {
        let verdict = { (text: Substring) in isValid(row[0], make(String(text))) }
        #expect(row[1].split(separator: "|").filter { !verdict($0) } == [], "rejected")
        #expect(row[2].split(separator: "|").filter(verdict) == [], "accepted")
    }

    @Test(arguments: strings) func stringFormats(row: [String]) { check(row, JSONValue.string) }

    @Test(arguments: numbers) func numberFormats(row: [String]) { check(row, JSONValue.number) }

    @Test func stringsAreLimitedInCharacters() {
        let limit = ResourceValidator.stringCharactersMax
        #expect(isValid("String", .string("é" + String(repeating: "a", count: limit - 1))))
        #expect(!isValid("String", .string(String(repeating: "a", count: limit + 1))))
    }

    @Test func everyMistypedDigitOfAnNHSNumberIsFound() {
        let digits = Array("9434765919")
        #expect(NHSNumber.isValid(String(digits)))
        for at in digits.indices {
            for other in "0123456789" where other != digits[at] {
                var mistyped = digits
                mistyped[at] = other
                #expect(!NHSNumber.isValid(String(mistyped)))
            }
        }
        // The check value of 123456789 is 10; that of 999000005 is 11, which is written 0.
        #expect((0...9).allSatisfy { !NHSNumber.isValid("123456789\($0)") })
        #expect(NHSNumber.isValid("9990000050"))
    }

    @Test(arguments: [
        identifier(NHSNumber.system, "9434765919"), identifier("urn:other", "9434765918"),
        identifier(NHSNumber.system, "9434765918", "check digit"),
        identifier(NHSNumber.system, "943 476 5919", "ten digits"),
        snomed("91936005"), snomed("91936005:246112005=24484000"),
        snomed("9.19E+07", "spreadsheet"),
        snomed("9E+07", "spreadsheet"), snomed("91,936,005", "spreadsheet"),
        Case("ValueSet", "'status':'draft','url':'ValueSet/a'", at: "url", "absolute"),
        Case(
            "ValueSet", "'status':'draft','compose':{'include':[{'system':'a'}]}",
            at: "compose.include[0].system", "absolute"),
        Case(
            "CodeSystem", "'status':'draft','content':'complete','supplements':'urn:x'",
            at: "content", "supplement"),
        Case(
            "CodeSystem", "'status':'draft','content':'not-present','concept':[{'code':'a'}]",
            at: "content", "listed"),
        parameter("'type':'composite'", at: "component"),
        parameter(
            "'type':'token','derivedFrom':'http://hl7.org/fhir/SearchParameter/Patient-name'",
            at: "type"),
        Case("Patient", "'photo':[{'contentType':'a/b','data':'YWI=','size':2}]"),
        Case(
            "Patient", "'photo':[{'contentType':'a/b','data':'YWI=','size':3}]",
            at: "photo[0].size", "2 bytes"),
    ])
    func dataTypeRules(example: Case) throws { try example.check() }

    private static func parameter(_ members: String, at location: String) -> Case {
        Case(
            "SearchParameter",
            "'url':'urn:x','name':'A','status':'draft','description':'a','code':'a','base':['Patient'],"
                + members,
            at: location, "parameter")
    }

    private static func snomed(_ code: String, _ phrase: String? = nil) -> Case {
        Case(
            "Basic", "'code':{'coding':[{'system':'http://snomed.info/sct','code':'\(code)'}]}",
            at: phrase.map { _ in "code.coding[0].code" }, phrase ?? "")
    }

    private static func identifier(_ system: String, _ value: String, _ phrase: String? = nil)
        -> Case
    {
        Case(
            "Patient", "'identifier':[{'system':'\(system)','value':'\(value)'}]",
            at: phrase.map { _ in "identifier[0].value" }, phrase ?? "")
    }
}
