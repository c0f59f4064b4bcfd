import FHIRPath
import JSON

/// What the services add to the data that a base derives (docs/formats/derived-index.md).
///
/// The server and the offline tools must derive the same terms. So no index definition or view can be made without it, and
/// `Sources` has one instance.
package final class ServiceTerms: Sendable {
    /// The URL of an extension that refers to something by an identifier. Of a Patient whose id is an NHS number, that
    /// identifier's value has a term, and each lookup of the number carries it.
    let patientExtension: String
    /// The system of the identifiers that put a Task into a `TaskQueue`.
    let queueSystem: String
    /// Of the keys that the services write again as they need them.
    let derivedPrefixes: [String]

    package init(patientExtension: String, queueSystem: String, derivedPrefixes: [String]) {
        (self.patientExtension, self.queueSystem) = (patientExtension, queueSystem)
        self.derivedPrefixes = derivedPrefixes
    }

    /// The value of `patientExtension`.
    package func value(of patient: JSONObject) -> String? {
        let found = patient["extension"]?.array?.first { $0["url"]?.string == patientExtension }
        return found?["valueReference"]?["identifier"]?["value"]?.string
    }

    /// Finds Patients by `value(of:)`.
    package func criterion(value: String) -> Criterion {
        Criterion(
            matches: { $0.node.json.object.flatMap(self.value) == value },
            filters: [.exact(TraceTerms.term(ofService: value))])
    }
}
