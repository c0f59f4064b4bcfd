import FHIRValidation
import Foundation
import JSON
import Testing

let validator = ResourceValidator()

/// Parses JSON in which `'` stands for `"` and a backtick for `'`.
func json(_ text: String) throws -> JSONValue {
    try JSONParser.parse(text.utf8.map { $0 == 0x27 ? 0x22 : $0 == 0x60 ? 0x27 : $0 })
}

/// A resource and the one error that it should have; a valid one if `location` is nil.
struct Case: Sendable, CustomTestStringConvertible {
    var text: String
    var location: String?
    var phrase: String

    /// - Parameter members: the JSON members after `resourceType`, in the notation of `json`.
    /// - Parameter location: the location without the resource type and its dot.
    init(_ type: String, _ members: String, at location: String? = nil, _ phrase: String = "") {
        text = "{'resourceType':'\(type)',\(members)}"
        self.location = location.map { $0.isEmpty ? type : type + "." + $0 }
        self.phrase = phrase
    }

    var testDescription: String { text }

    func check(sourceLocation: SourceLocation = #_sourceLocation) throws {
        let errors = validator.validate(try json(text)).errors
        #expect(
            errors.map(\.location) == (location.map { [$0] } ?? []), "\(errors)",
            sourceLocation: sourceLocation)
        if let error = errors.first, location != nil {
            #expect(error.message.contains(phrase), sourceLocation: sourceLocation)
        }
    }
}

/// Published test data, if it lies beside the checkout.
enum SharedData {
    static let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()
        .deletingLastPathComponent().appendingPathComponent("shared")

    static let isPresent = FileManager.default.fileExists(atPath: root.path + "/fhir/r4-examples")

    /// The JSON files in and below a folder, as sorted paths relative to it.
    static func files(in folder: String) throws -> [String] {
        try FileManager.default.subpathsOfDirectory(atPath: root.path + "/" + folder)
            .filter { $0.hasSuffix(".json") }.sorted()
    }

    static func bytes(_ path: String) throws -> [UInt8] {
        Array(try Data(contentsOf: root.appendingPathComponent(path)))
    }

    static func load(_ path: String) throws -> JSONValue { try JSONParser.parse(bytes(path)) }
}

struct SplitMix: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var value = (state ^ (state >> 30)) &* 0xBF58_476D_1CE4_E5B9
        value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
        return value ^ (value >> 31)
    }
}
