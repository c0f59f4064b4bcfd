import JSON
import Synchronization

/// The `X-Provenance` of one interaction.
package struct SentProvenance: Sendable {
    private final class Outcome: Sendable {
        let refusal = Mutex<String?>(nil)
    }

    /// Without targets.
    package var resource: Result<JSONValue, FHIRFailure>
    /// Its refusal fails the write. Otherwise the write goes ahead, as it did in the releases that ignored the header.
    package let isRequired: Bool
    private let outcome = Outcome()

    package init(_ resource: Result<JSONValue, FHIRFailure>, isRequired: Bool) {
        (self.resource, self.isRequired) = (resource, isRequired)
    }

    func note(refusal: String?) { outcome.refusal.withLock { $0 = refusal } }

    /// If the last commit went ahead without it. The text is safe in a header.
    package var warning: String? {
        outcome.refusal.withLock { $0 }.map { cause in
            let text = cause.utf8.prefix(300).filter {
                (0x20..<0x7F).contains($0) && !#""\"#.utf8.contains($0)
            }
            return "X-Provenance was not stored: " + String(decoding: text, as: UTF8.self)
        }
    }
}
