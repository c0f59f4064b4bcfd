import Primitives

/// Why a call failed, and what may be done about it.
public struct SpineError: Error, Sendable, CustomStringConvertible {
    public enum Code: Sendable, Hashable {
        /// Certainly not done, at none of the endpoints: no one could be reached, or none would
        /// take the request now. It may be tried again.
        case unavailable
        /// A write that was sent and not answered: it may have been applied, or may be yet. It was
        /// not tried again. Read to find out, or write with a condition that makes a repetition
        /// harmless.
        case outcomeUnknown
        /// The server understood and refused; the same request will be refused again.
        case refused
        /// What the caller gave cannot be sent.
        case invalidArgument
        /// The server's answer cannot be understood.
        case protocolViolation
        /// A record is not what its writer gave, by the checksum that came with it, or not the one that was asked
        /// for: something was changed on its way, or where it is kept. All endpoints were asked, but by a feed, which
        /// ends at the first. The record's earlier versions may be sound.
        case damaged
    }

    public var code: Code
    /// For people; for `refused` it is the server's own text, such as etcd's
    /// "etcdserver: mvcc: required revision has been compacted".
    public var message: String
    /// Explains a `message` that is fixed by etcd's API. For "etcdserver: permission denied", the missing right.
    public internal(set) var detail: String?
    /// gRPC's status code, where a server gave one.
    public var grpcStatus: Int?
    /// The endpoint that was asked last.
    public var endpoint: String?
    /// What callers compare, in place of `message`.
    package var cause: ErrorCause?

    public init(
        code: Code, message: String, grpcStatus: Int? = nil, endpoint: String? = nil
    ) {
        self.code = code
        self.message = message
        self.grpcStatus = grpcStatus
        self.endpoint = endpoint
    }

    /// What `approval sign` takes. It is sent once, at the end of the message, because two copies could exceed the
    /// 8 KiB of trailers that gRPC's clients accept.
    package var approvalRequest: String? {
        cause == .approvalRequired ? message.split(separator: " ").last.map(String.init) : nil
    }

    public var description: String {
        let place = endpoint.map { " (\($0))" } ?? ""
        return "\(message)\(detail.map { ": \($0)" } ?? "")\(place)"
    }
}
