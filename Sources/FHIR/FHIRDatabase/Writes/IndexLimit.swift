import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension IndexDefinition {
    /// Returns all terms of a resource that is about to be stored, or refuses it.
    func terms(ofWritten resource: JSONObject?, key: Bytes, _ filing: Filing?) throws(FHIRFailure)
        -> DerivedTerms
    {
        let derived: DerivedTerms = terms(of: resource, key: key, references: filing?.references)
        if let count = derived.terms?.count, count <= Self.termsMax { return derived }
        let excess: String =
            derived.terms.map { "\($0.count) index terms, and the limit is \(Self.termsMax)" }
            ?? "over \(Self.termBytesMax >> 20) MiB of index terms, which is the limit"
        let codes: [String] = largeParameters(of: resource).prefix(10).map { "'\($0.code)'" }
        let cause: String =
            codes.isEmpty ? "references" : "values for " + codes.joined(separator: ", ")
        throw FHIRFailure(
            .brokenRule, .tooCostly,
            "\(String(decoding: key, as: UTF8.self)) is too large for the search index: it has \(excess). "
                + "Give it fewer \(cause), or split it")
    }
}
