import FHIRProfiles
import FHIRTerminology
import FHIRValidation
import Foundation
import JSON
import Testing

let core = "http://hl7.org/fhir/StructureDefinition/"

/// Parses JSON that is written with single quotes. A backtick stands for a single quote.
func json(_ text: String) throws -> JSONValue {
    try JSONParser.parse(Array(text.replacing("'", with: "\"").replacing("`", with: "'").utf8))
}

/// A StructureDefinition. Each line is an element id, a space, and the element's other members.
func profile(
    _ url: String, _ type: String, base: String? = nil, more: String = "", _ lines: String
) throws -> JSONValue {
    let elements = lines.split(separator: "\n").map { line in
        let id = line.prefix { $0 != " " }
        let path = id.split(separator: ".").map { $0.prefix { $0 != ":" } }.joined(separator: ".")
        return "{'id':'\(id)','path':'\(path)',\(line.dropFirst(id.count))}"
    }
    return try json(
        "{'resourceType':'StructureDefinition','url':'\(url)','type':'\(type)',\(more)"
            + "'baseDefinition':'\(base ?? core + type)',"
            + "'differential':{'element':[\(elements.joined(separator: ","))]}}")
}

func slicing(_ type: String, _ path: String, _ more: String = "'rules':'open'") -> String {
    "'slicing':{'discriminator':[{'type':'\(type)','path':'\(path)'}],\(more)}"
}

extension ValidationResult {
    /// The distinct locations in order, separated by spaces. A `?` marks a warning.
    var summary: String {
        var seen: Set<String> = []
        return issues.map { ($0.severity == .error ? "" : "?") + $0.location }
            .filter { seen.insert($0).inserted }.joined(separator: " ")
    }
}

/// Checks resources against the first definition. A case is the members of a resource and the
/// expected summary. The definition must behave the same when only its snapshot is given.
func expect(
    _ definitions: [JSONValue], _ cases: KeyValuePairs<String, String>,
    sourceLocation: SourceLocation = #_sourceLocation
) throws {
    let first = definitions[0]
    var snapshot = try #require(
        Profiles(source: InMemoryDefinitions(definitions)).addingSnapshot(to: first).object)
    snapshot["differential"] = nil
    for variant in [first, .object(snapshot)] {
        let validator = ProfileValidator(
            source: InMemoryDefinitions([variant] + definitions.dropFirst()))
        for (members, expected) in cases {
            let resource = try json("{'resourceType':'\(first["type"]?.string ?? "")',\(members)}")
            let result = try validator.validate(resource, profiles: [first["url"]?.string ?? ""])
            #expect(
                result.summary == expected, "\(members): \(result.issues)",
                sourceLocation: sourceLocation)
        }
    }
}

/// Published test data, if it lies beside the checkout.
enum SharedData {
    static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()
        .deletingLastPathComponent().appendingPathComponent("shared/fhir")

    static let isPresent = FileManager.default.fileExists(atPath: root.path + "/ukcore")

    static func resources(in folder: String) throws -> [JSONValue] {
        let folder = root.appendingPathComponent(folder)
        return try FileManager.default.subpathsOfDirectory(atPath: folder.path)
            .filter { $0.hasSuffix(".json") }.sorted()
            .map {
                try JSONParser.parse(Array(Data(contentsOf: folder.appendingPathComponent($0))))
            }
    }
}
