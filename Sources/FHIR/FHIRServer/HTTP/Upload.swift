import FHIRDatabase
import NIOCore
import NIOHTTP1
import RPC
import ResourceLimits

/// The body of a request, which the client may not have sent yet.
struct Upload {
    let client: any FHIRConnection
    let expectation: HTTPExpectation
    /// The client waits for `100 Continue`, or its body was refused or has more pieces.
    private(set) var isIncomplete: Bool
    private let declaredBytes: Int
    private var hasAsked = false
    /// Set by the member that serves the request. One that forwards it leaves the check to that member.
    var digests: BodyDigests?

    init(_ head: RequestHead, from client: any FHIRConnection) {
        self.client = client
        expectation =
            head.fields.contains(.expect)
            ? HTTPExpectation(head.fields.values(of: .expect)) : .absent
        isIncomplete = expectation != .absent
        declaredBytes = head.declaredBodyBytes ?? 0
    }

    /// Deals with a body that has not been read when the response is ready.
    func conclude(_ response: inout ServerResponse) {
        // The client may or may not send the body now (RFC 9110 §10.1.1).
        if isIncomplete { response.headers[.connection] = "close" }
    }

    /// Asks the client for the body if it waits for that, and reads all of it.
    mutating func receive(
        limits: FHIRLimits, memory: MemoryBudget
    ) async throws(FHIRFailure) -> ByteBuffer {
        isIncomplete = true
        let received: Result<ByteBuffer, BodyFailure> =
            declaredBytes > limits.bodyBytesMax
            ? .failure(.tooLarge)
            : await client.receiveBody(
                bytesMax: limits.bodyBytesMax, isAwaited: expectation == .continueFirst,
                within: .seconds(limits.bodySecondsMax), memory: memory)
        let bytes: ByteBuffer = try Self.checked(received, limits, memory)
        isIncomplete = false
        try digests?.add(Array(buffer: bytes), isLast: true)
        return bytes
    }

    /// Reads the next bytes of the body. There are fewer than `count` only at its end.
    mutating func receivePiece(of count: Int, limits: FHIRLimits, memory: MemoryBudget)
        async throws(FHIRFailure) -> ByteBuffer
    {
        let isAwaited: Bool = expectation == .continueFirst && !hasAsked
        (isIncomplete, hasAsked) = (true, true)
        let bytes: ByteBuffer = try Self.checked(
            await client.receivePiece(
                of: count, isAwaited: isAwaited, within: .seconds(limits.bodySecondsMax),
                memory: memory), limits, memory)
        isIncomplete = bytes.readableBytes == count
        try digests?.add(Array(buffer: bytes), isLast: !isIncomplete)
        return bytes
    }

    /// For a body that will not be read.
    mutating func refuse() { isIncomplete = true }

    private static func checked(
        _ received: Result<ByteBuffer, BodyFailure>, _ limits: FHIRLimits, _ memory: MemoryBudget
    ) throws(FHIRFailure) -> ByteBuffer {
        switch received {
        case .success(let bytes): return bytes
        case .failure(.tooLarge):
            throw FHIRFailure(413, .tooLong, "The body is larger than \(limits.bodyBytesMax) bytes")
        case .failure(.outOfMemory): throw FHIRFailure(.overload, in: memory)
        case .failure(.tooSlow):
            throw FHIRFailure(
                408, .timeout, "The body took longer than \(limits.bodySecondsMax) seconds")
        case .failure(.malformed(let error)): throw FHIRFailure(parsing: error)
        case .failure(.endedEarly): throw FHIRFailure(400, .incomplete, "The body ended early")
        }
    }
}

extension FHIRFailure {
    init(parsing error: HTTPParserError, requestLineBytes: Int = 0) {
        let limit = "the URL and headers together may have \(RequestHead.bytesMax) bytes"
        switch error {
        case .headerOverflow where requestLineBytes > RequestHead.bytesMax / 2:
            self.init(
                414, .tooLong,
                "The URL is too long: \(limit). Send a long search as a form, with POST to _search")
        case .headerOverflow:
            self.init(
                431, .tooLong,
                "The headers are too large: \(limit), in at most \(RequestHead.fieldsMax) fields")
        case .invalidVersion, .paused:
            self.init(505, .notSupported, "The HTTP version is not supported. Use HTTP/1.1")
        default:
            self.init(
                400, .structure,
                error.explanation ?? "The connection ended before the request was complete")
        }
    }
}
