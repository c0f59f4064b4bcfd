import FHIRPath
import JSON
import Testing

/// Tests/Process/FHIR/views_test.py has the examples, the specification's tests and a model.
@Suite struct ViewPropertyTests {
    private static let paths: [String] = """
        $this id name given family name.given contact.name telecom.value %rowIndex %c %resource.id birthDate \
        birthDate.lowBoundary() birthDate.highBoundary(6) 1.50.lowBoundary(%rowIndex) given.join(',') \
        getResourceKey() link.other.getReferenceKey(Patient) children() first() @@
        """.split(separator: " ").map { String($0) }
    private static let pieces: [String] = [
        "=", "+", "-", "@", "'", "\"", ",", ";", " ", "\t", "\r", "\n", "a", "é", "\u{FF1D}", "\0",
    ]

    private var generator = TestGenerator(state: 83)
    private var columnCount = 0

    private mutating func number(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }

    private mutating func path() -> JSONValue { .string(Self.paths[number(Self.paths.count)]) }

    private mutating func text() -> JSONValue {
        .string((0..<number(5)).map { _ in Self.pieces[number(Self.pieces.count)] }.joined())
    }

    private mutating func selection(depth: Int) -> JSONValue {
        columnCount += 1
        let column: JSONValue = [
            "name": .string("c\(columnCount)"), "path": number(2) == 0 ? "%c" : path(),
            "collection": .bool(number(3) == 0),
        ]
        var selection = JSONObject(["column": [column]])
        switch number(8) {
        case 0: selection["forEach"] = path()
        case 1: selection["forEachOrNull"] = path()
        case 2: selection["forEach"] = "%resource.name"
        case 3: selection["repeat"] = ["name", "given"]
        default: break
        }
        if depth > 0, number(2) == 0 {
            let inner = self.selection(depth: depth - 1)
            if number(2) == 0 {
                selection["select"] = [inner]
            } else {
                selection["unionAll"] = [inner, inner]
            }
        }
        return .object(selection)
    }

    @Test mutating func everyFormatHoldsTheRowsOfGeneratedAndDamagedViews() throws {
        var rows = 0
        for round in 0..<600 {
            let name: JSONValue = ["family": text(), "given": [text(), text()]]
            let resource: JSONValue = [
                "resourceType": "Patient", "id": "a", "birthDate": "1984-02", "name": [name, name],
                "link": [["other": ["reference": "Patient/b"]]],
            ]
            let constant: JSONValue = ["name": "c", "valueString": text()]
            let view: JSONValue = [
                "resource": "Patient", "constant": [constant], "select": [selection(depth: 2)],
            ]
            var bytes = JSONValue.array([view, resource]).serialized()
            if round % 4 == 0 {
                let (from, to) = (number(bytes.count), number(bytes.count))
                bytes[to] = bytes[from]
            }
            rows += try ViewFuzzer.run(bytes)
        }
        #expect(rows > 300, "the generated views must give rows")
    }
}
