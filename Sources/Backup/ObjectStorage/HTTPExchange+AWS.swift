import OutgoingHTTP
import Primitives
import XMLReading

extension HTTPExchange.Response {
    var xml: XMLTree? { body.flatMap { try? XMLTree.parse($0) } }
}

extension HTTPExchange {
    /// Asks a source of credentials, and retries its transient errors.
    ///
    /// - Parameter source: for the message, since the failure is not that of S3.
    func send(to source: String, retrying policy: RetryPolicy) async throws -> Response {
        do {
            return try await send(retrying: policy) { response in
                let error = AWSError(response)
                if error.isTransient { return .outage }
                // STS also gives this code when it cannot fetch the provider's keys. The AWS SDK for Go retries it.
                return error.code == "InvalidIdentityToken" ? .suspectedMistake : nil
            }
        } catch {
            try Task.checkCancellation()
            throw ObjectStoreError(
                "cannot get credentials from \(source): \(OutgoingClient.describe(error))")
        }
    }

    /// Percent-encodes all but RFC 3986's unreserved characters, as Signature Version 4 requires.
    static func escaped(_ text: String, keepingSlashes: Bool = false) -> String {
        var output = ""
        for byte in text.utf8 {
            let character = Character(Unicode.Scalar(byte))
            if byte < 0x80,
                character.isLetter || character.isNumber || "-._~".contains(character)
                    || keepingSlashes && character == "/"
            {
                output.append(character)
            } else {
                output += "%" + Hex.encode([byte]).uppercased()
            }
        }
        return output
    }
}

extension XMLTree {
    var elements: [XMLTree] {
        children.compactMap { if case .element(let element) = $0 { element } else { nil } }
    }

    func child(_ local: String) -> XMLTree? { elements.first { $0.name.local == local } }

    func text(of local: String) -> String? {
        child(local)?.children.map { if case .text(let text) = $0 { text } else { "" } }.joined()
    }
}
