import FHIRTerminology
import Foundation
import JSON
import Testing

/// Parses JSON that is written with single quotes.
func json(_ text: String) throws -> JSONValue {
    try JSONParser.parse(text.utf8.map { $0 == UInt8(ascii: "'") ? UInt8(ascii: "\"") : $0 })
}

func valueSet(_ url: String, _ body: String) throws -> JSONValue {
    try json("{'resourceType':'ValueSet','url':'\(url)',\(body)}")
}

/// drug (abstract) > antibiotic > penicillin > amoxicillin; drug > aspirin; water (retired).
func drugs(_ more: [JSONValue] = []) throws -> Terminology {
    let system = try json(
        """
        {'resourceType':'CodeSystem','url':'urn:d','version':'2','name':'Drugs',
         'content':'complete','caseSensitive':true,'concept':[
          {'code':'drug','property':[{'code':'notSelectable','valueBoolean':true}],'concept':[
            {'code':'antibiotic','concept':[{'code':'penicillin','display':'Pénicilline G',
              'designation':[{'language':'cy','value':'Penisilin'}]}]},
            {'code':'aspirin','property':[{'code':'form','valueCode':'tablet'}]}]},
          {'code':'amoxicillin','property':[{'code':'parent','valueCode':'penicillin'}]},
          {'code':'water','property':[{'code':'status','valueCode':'retired'}]}]}
        """)
    return Terminology(source: InMemoryDefinitions([system] + more))
}

func failure(_ body: () throws -> Any) -> TerminologyError.Kind? {
    do {
        _ = try body()
        return nil
    } catch {
        return (error as? TerminologyError)?.kind
    }
}

/// Published test data, if it lies beside the checkout.
enum SharedData {
    static let root = (0..<5).reduce(URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()) {
        url, _ in url.deletingLastPathComponent()
    }.appendingPathComponent("shared/fhir")

    static let isPresent = FileManager.default.fileExists(atPath: root.path + "/terminology")

    static func json(at path: String) throws -> JSONValue {
        let bytes = Array(try Data(contentsOf: root.appendingPathComponent(path)))
        return try JSONParser.parse(
            bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? Array(bytes[3...]) : bytes)
    }
}
