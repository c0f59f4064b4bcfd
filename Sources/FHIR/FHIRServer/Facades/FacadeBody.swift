import JSON
import Synchronization

/// The body of a request to a facade. The handler and the audit log share one parse of it.
package final class FacadeBody: Sendable {
    static let empty = FacadeBody([])

    package let bytes: [UInt8]
    private let parsed = Mutex<Result<JSONValue, JSONParseError>?>(nil)

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    package func json() throws(JSONParseError) -> JSONValue {
        if let known = parsed.withLock({ $0 }) { return try known.get() }
        let result = Result { () throws(JSONParseError) in
            try JSONParser.parse(bytes.withoutByteOrderMark)
        }
        parsed.withLock { $0 = result }
        return try result.get()
    }
}
