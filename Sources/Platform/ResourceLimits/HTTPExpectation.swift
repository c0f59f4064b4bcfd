/// The `Expect` header of an HTTP request (RFC 9110 §10.1.1).
package enum HTTPExpectation: Sendable {
    case absent
    /// The client waits for `100 Continue` before it sends the body.
    case continueFirst
    /// Answered with 417.
    case unsupported

    package static let unsupportedMessage = "the only supported expectation is 100-continue"

    /// - Parameter values: of all `Expect` fields, each a comma-separated list.
    package init(_ values: [String]) {
        let members = values.flatMap { $0.split { $0 == "," || $0 == " " || $0 == "\t" } }
        if members.isEmpty {
            self = .absent
        } else if members.allSatisfy({ $0.lowercased() == "100-continue" }) {
            self = .continueFirst
        } else {
            self = .unsupported
        }
    }
}
