import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The record terms that follow from a resource's content (docs/formats/fhir-records.md, "Record terms").
///
/// A Patient has one for each NHS number, so the record policy and the audit log know a person without the search index.
package enum RecordTerms {
    /// An identifier's system and value together.
    package static let tokenBytesMax: Int = 1_024

    package static func of(_ resource: JSONObject, type: String, id: String, level: ClusterLevel)
        -> [IndexTerm]
    {
        guard level >= .six else { return earlier(of: resource, type: type, id: id) }
        guard type == "Patient" else { return [] }
        return identifiers(of: resource, type: type).filter {
            $0.system == NHSNumber.system && $0.isValid
        }.map { nhsNumber($0.value) }
    }

    /// Whether the term follows from the content of the resource with this key, at any cluster level.
    package static func isDerived(_ term: IndexTerm, of key: Bytes) -> Bool {
        key.firstIndex(of: UInt8(ascii: "/")).map {
            term.name.starts(with: key[..<$0] + [UInt8(ascii: ".")])
        } ?? false
    }

    static func nhsNumber(_ number: String) -> IndexTerm {
        var value: Bytes = []
        value.reserveCapacity(numberPrefix.count + number.utf8.count)
        value += numberPrefix
        value += number.utf8
        return IndexTerm(name: numberName, value: value)
    }

    private static let numberName: Bytes = Bytes("Patient.identifier|".utf8)
    private static let numberPrefix: Bytes = Bytes("\(NHSNumber.system)\0".utf8)

    package struct Token {
        let system: String
        let value: String

        package var bytes: Int { system.utf8.count + value.utf8.count }
        /// A zero separates the parts of a term.
        package var isValid: Bool {
            bytes <= tokenBytesMax && !system.utf8.contains(0) && !value.utf8.contains(0)
        }
    }

    /// The values of R4's parameter `identifier`.
    package static func identifiers(of resource: JSONObject, type: String) -> [Token] {
        var elements: [JSONValue] = flattened(resource["identifier"])
        if type == "DocumentReference" || type == "DocumentManifest" {
            elements += flattened(resource["masterIdentifier"])
        }
        guard !elements.isEmpty, Parameter.standard("identifier", of: type) != nil else {
            return []
        }
        return elements.map {
            Token(system: $0["system"]?.string ?? "", value: $0["value"]?.string ?? "")
        }.filter { $0.bytes > 0 }
    }

    /// An unvalidated resource may have an array wherever it has an element.
    static func flattened(_ element: JSONValue?) -> [JSONValue] {
        element?.array?.flatMap(flattened) ?? element.map { [$0] } ?? []
    }
}
