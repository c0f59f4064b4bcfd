import NIOCore

/// What the server needs of a request's header block, put together field by field.
struct RequestHead {
    enum Failure: Error {
        /// Not a gRPC request: plain HTTP knows how to say so.
        case httpStatus(Int)
        case status(RPCStatus)
        /// Not a request at all (RFC 9113 §8.1.1).
        case malformed
    }

    struct Request {
        var path: HeaderField
        var timeout: TimeAmount?
        /// Of the request's DATA, when it says so.
        var contentLength: Int?
        var metadata: RPCMetadata
        /// The size of `metadata`.
        var metadataBytes: Int
        /// `grpc-encoding`; nil for `identity`.
        var encoding: String?
    }

    private struct Parts: OptionSet {
        let rawValue: UInt8
        static let method = Parts(rawValue: 1)
        static let scheme = Parts(rawValue: 2)
        static let path = Parts(rawValue: 4)
        static let authority = Parts(rawValue: 8)
        static let needed: Parts = [.method, .scheme, .path]
    }

    /// Pseudo-headers that have come.
    private var parts: Parts = []
    private var hasOrdinary = false
    private var isMalformed = false
    private var path: HeaderField?
    private var isPost = false
    /// The response must have no body.
    private(set) var isHead = false
    private var isGRPC = false
    private var encoding: String?
    private var timeout: TimeAmount?
    private var badTimeout: String?
    private var contentLength: Int?
    private var metadata = RPCMetadata()
    private var metadataBytes = 0

    /// The block can be that of a request's trailers: no field of it is a pseudo-header.
    var canBeTrailers: Bool { parts.isEmpty && !isMalformed }

    mutating func add(_ field: HeaderField) {
        switch field.meaning {
        case .path:
            add(.path)
            path = field
        case .method(let isPost):
            add(.method)
            self.isPost = isPost
            isHead = !isPost && field.value == "HEAD"
        case .scheme: add(.scheme)
        case .authority: add(.authority)
        case .contentType(let isGRPC):
            hasOrdinary = true
            self.isGRPC = isGRPC
        case .timeout(let timeout):
            hasOrdinary = true
            self.timeout = timeout
            badTimeout = timeout == nil ? field.value : nil
        case .encoding(let isIdentity):
            hasOrdinary = true
            encoding = isIdentity ? nil : field.value
        case .contentLength(let count):
            hasOrdinary = true
            if let contentLength, contentLength != count { isMalformed = true }
            contentLength = count
        case .idle: hasOrdinary = true
        case .metadata:
            hasOrdinary = true
            metadata.receive(field)
            metadataBytes += field.memoryBytes
        case .malformed: isMalformed = true
        }
    }

    /// Each at most once, and before all others (RFC 9113 §8.3).
    private mutating func add(_ part: Parts) {
        if hasOrdinary || parts.contains(part) { isMalformed = true }
        parts.insert(part)
    }

    /// Checks method, content type and encoding (gRPC over HTTP/2, "Requests").
    func verdict(supports: (_ encoding: String) -> Bool = { _ in false }) -> Result<
        Request, Failure
    > {
        guard !isMalformed, parts.isSuperset(of: .needed), let path else {
            return .failure(.malformed)
        }
        guard isPost else { return .failure(.httpStatus(405)) }
        guard isGRPC else { return .failure(.httpStatus(415)) }
        if let encoding, !supports(encoding) {
            return .failure(
                .status(
                    RPCStatus(.unimplemented, "grpc-encoding \(encoding) is not supported")))
        }
        if let badTimeout {
            return .failure(
                .status(RPCStatus(.internalError, "malformed grpc-timeout: \(badTimeout)")))
        }
        if let timeout, timeout.nanoseconds <= 0 {
            return .failure(.status(RPCStatus(.deadlineExceeded, "deadline exceeded")))
        }
        return .success(
            Request(
                path: path, timeout: timeout, contentLength: contentLength, metadata: metadata,
                metadataBytes: metadataBytes, encoding: encoding))
    }
}
