import Glibc
import NIOCore
import NIOHPACK

/// What must never happen to a load generator, in words for whoever runs it.
struct LoadError: Error, CustomStringConvertible {
    var description: String
}

/// gRPC over HTTP/2 (RFC 9113) from the client's side, on one socket, by hand: the generator shares the
/// machine with the servers, and a call costs it a few microseconds. It speaks what gRPC servers need and
/// fails in words on anything else.
final class Connection {
    /// An answer to one of the load's clients.
    struct Reply {
        var client: Int
        /// Bytes of the message; nil: the call has ended without one, or after its last.
        var messageBytes: Int?
        /// Why the call, or the client's operation of a pipeline, failed.
        var failure: Failure?
    }

    /// How a call is answered.
    enum Answers {
        /// By one message, told at the call's end.
        case one
        /// By messages that are told as they come. The request stays open, for `send`.
        case many
        /// By messages that each answer many clients (`PipelineResponse`). The request stays open.
        case pipelined
    }

    private struct Call {
        var client: Int
        var answers: Answers
        var prefix = MessagePrefix()
        var messageBytes: Int?
        /// What the server takes on this stream before it gives more.
        var window: Int
    }

    /// What the server has no room for yet.
    private struct Unsent {
        var stream: UInt32
        var message: [UInt8]
        var start = 0
        var ends: Bool
    }

    private static let framePayloadMax = 16384
    private static let inputBytes = 256 << 10
    /// The largest flow-control window that there is (RFC 9113 section 6.9.1).
    private static let windowMax = 1 << 31 - 1

    let descriptor: Int32
    let endpoint: Endpoint
    private(set) var replies: [Reply] = []
    private(set) var hasSettings = false
    private(set) var streamsMax = Int.max

    private var calls: [UInt32: Call] = [:]
    private var unsent: [Unsent] = []
    private var nextStream: UInt32 = 1
    private var window = 65535
    private var streamWindow = 65535
    private var taken = 0

    private let input = UnsafeMutableRawBufferPointer.allocate(
        byteCount: inputBytes, alignment: 16)
    private var inputEnd = 0
    private var output: [UInt8] = []
    private var outputStart = 0

    private var requests: RequestHeaders
    private var responses = ResponseHeaders()

    /// Connects and says hello; the server's settings come with the first `receive`.
    ///
    /// - Parameter keyspace: of all calls; nil: the one that plain clients see.
    init(to endpoint: Endpoint, keyspace: String?, token: String?) throws {
        self.endpoint = endpoint
        requests = RequestHeaders(keyspace: keyspace, token: token)
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = endpoint.port.bigEndian
        guard inet_pton(AF_INET, endpoint.host, &address.sin_addr) == 1 else {
            throw LoadError(description: "\(endpoint): the host has to be an IPv4 address")
        }
        let outcome = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        guard outcome == 0 else { throw Self.failure("\(endpoint): cannot connect") }
        var yes: Int32 = 1
        setsockopt(
            descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &yes,
            socklen_t(MemoryLayout<Int32>.size))
        guard fcntl(descriptor, F_SETFL, O_NONBLOCK) == 0 else {
            throw Self.failure("\(endpoint)")
        }
        output += Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
        // SETTINGS_INITIAL_WINDOW_SIZE: answers are never held back by this side.
        appendFrame(.settings, flags: 0, stream: 0, length: 6)
        output += [0, 4]
        append(UInt32(Self.windowMax))
        appendFrame(.windowUpdate, flags: 0, stream: 0, length: 4)
        append(UInt32(Self.windowMax - 65535))
        try flush()
    }

    deinit {
        close(descriptor)
        input.deallocate()
    }

    private static func failure(_ what: String) -> LoadError {
        LoadError(description: "\(what): \(String(cString: strerror(errno)))")
    }

    // MARK: - Calls

    /// Begins a call with one message, its gRPC prefix included. It leaves with the next `flush`, or once
    /// the server takes more.
    ///
    /// - Returns: the call's stream.
    @discardableResult
    func call(
        _ method: Method, for client: Int, message: [UInt8], answers: Answers = .one
    ) -> UInt32 {
        let stream = nextStream
        nextStream += 2
        calls[stream] = Call(client: client, answers: answers, window: streamWindow)
        let place = output.count
        appendFrame(.headers, flags: Flag.endHeaders, stream: stream, length: 0)
        requests.append(method, authority: endpoint.description, to: &output)
        output[place + 2] = UInt8(output.count - place - Self.frameHeadBytes)
        send(message, on: stream, ends: answers == .one)
        return stream
    }

    /// One more message on a stream, the last if it `ends`.
    func send(_ message: [UInt8], on stream: UInt32, ends: Bool = false) {
        unsent.append(Unsent(stream: stream, message: message, ends: ends))
        if unsent.count == 1 { sendUnsent() }
    }

    /// In order: what the first waits for, all wait for.
    private func sendUnsent() {
        while let head = unsent.first {
            guard let call = calls.index(forKey: head.stream) else {
                unsent.removeFirst()
                continue
            }
            let room = min(window, calls.values[call].window, Self.framePayloadMax)
            let end = min(head.message.count, head.start + room)
            guard end > head.start else { return }
            let isWhole = end == head.message.count
            appendFrame(
                .data, flags: head.ends && isWhole ? Flag.endStream : 0, stream: head.stream,
                length: end - head.start)
            output += head.message[head.start..<end]
            window -= end - head.start
            calls.values[call].window -= end - head.start
            if isWhole { unsent.removeFirst() } else { unsent[0].start = end }
        }
    }

    // MARK: - Writing

    private enum Kind: UInt8 {
        case data, headers, priority, resetStream, settings, pushPromise, ping, goAway
        case windowUpdate, continuation
    }

    private enum Flag {
        static let endStream: UInt8 = 1
        static let acknowledges: UInt8 = 1
        static let endHeaders: UInt8 = 4
        static let padded: UInt8 = 8
        static let hasPriority: UInt8 = 32
    }

    private static let frameHeadBytes = 9

    private func append(_ value: UInt32) {
        output.append(UInt8(truncatingIfNeeded: value >> 24))
        output.append(UInt8(truncatingIfNeeded: value >> 16))
        output.append(UInt8(truncatingIfNeeded: value >> 8))
        output.append(UInt8(truncatingIfNeeded: value))
    }

    private func appendFrame(_ kind: Kind, flags: UInt8, stream: UInt32, length: Int) {
        append(UInt32(length) << 8 | UInt32(kind.rawValue))
        output.append(flags)
        append(stream)
    }

    /// Whether bytes wait for the socket.
    var hasOutput: Bool { !output.isEmpty }

    func flush() throws {
        while outputStart < output.count {
            let count = output.withUnsafeBytes {
                Glibc.send(
                    descriptor, $0.baseAddress! + outputStart, $0.count - outputStart,
                    Int32(MSG_NOSIGNAL))
            }
            if count >= 0 {
                outputStart += count
            } else if errno == EAGAIN {
                return
            } else if errno != EINTR {
                throw Self.failure("\(endpoint)")
            }
        }
        output.removeAll(keepingCapacity: true)
        outputStart = 0
    }

    // MARK: - Reading

    /// Takes what has arrived; `replies` says what it meant.
    func receive() throws {
        replies.removeAll(keepingCapacity: true)
        let count = recv(
            descriptor, input.baseAddress! + inputEnd, input.count - inputEnd, 0)
        guard count > 0 else {
            if count < 0, errno == EAGAIN || errno == EINTR { return }
            if count < 0 { throw Self.failure("\(endpoint)") }
            throw LoadError(description: "\(endpoint) has closed the connection")
        }
        inputEnd += count
        var start = 0
        while inputEnd - start >= Self.frameHeadBytes {
            let length = Int(integer(at: start) >> 8)
            let end = start + Self.frameHeadBytes + length
            guard length <= Self.framePayloadMax else {
                throw LoadError(description: "\(endpoint) sends a frame of \(length) bytes")
            }
            guard end <= inputEnd else { break }
            try take(
                Kind(rawValue: input[start + 3]), flags: input[start + 4],
                stream: integer(at: start + 5) & 0x7fff_ffff,
                UnsafeRawBufferPointer(
                    rebasing: input[(start + Self.frameHeadBytes)..<end]))
            start = end
        }
        memmove(input.baseAddress!, input.baseAddress! + start, inputEnd - start)
        inputEnd -= start
    }

    private func integer(at offset: Int) -> UInt32 {
        UInt32(bigEndian: input.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }

    private func take(
        _ kind: Kind?, flags: UInt8, stream: UInt32, _ payload: UnsafeRawBufferPointer
    ) throws {
        switch kind {
        case .data:
            try checkPlain(flags & Flag.padded == 0, "DATA")
            taken += payload.count
            if taken > Self.windowMax / 2 {
                appendFrame(.windowUpdate, flags: 0, stream: 0, length: 4)
                append(UInt32(taken))
                taken = 0
            }
            try takeMessages(payload, stream)
            if flags & Flag.endStream != 0 { try end(stream, Failure(message: "no status")) }
        case .headers:
            try checkPlain(
                flags & (Flag.padded | Flag.hasPriority) == 0 && flags & Flag.endHeaders != 0,
                "HEADERS")
            let failure = try responses.failure(in: payload)
            if flags & Flag.endStream != 0 { try end(stream, failure) }
        case .settings:
            if flags & Flag.acknowledges == 0 { try take(settings: payload) }
        case .ping:
            if flags & Flag.acknowledges == 0 {
                appendFrame(.ping, flags: Flag.acknowledges, stream: 0, length: payload.count)
                output += payload
            }
        case .windowUpdate:
            let more = Int(UInt32(bigEndian: payload.loadUnaligned(as: UInt32.self)))
            if stream == 0 { window += more } else { calls[stream]?.window += more }
            sendUnsent()
        case .resetStream:
            try end(stream, Failure(message: "the server has reset the stream"))
        case .goAway:
            throw LoadError(description: "\(endpoint) ends the connection (GOAWAY)")
        case .continuation, .pushPromise:
            try checkPlain(false, "this frame")
        case .priority, nil:
            break
        }
    }

    private func checkPlain(_ isPlain: Bool, _ what: String) throws {
        guard isPlain else {
            throw LoadError(description: "\(endpoint): \(what) in a form that is not spoken here")
        }
    }

    private func take(settings payload: UnsafeRawBufferPointer) throws {
        for offset in stride(from: 0, to: payload.count - 5, by: 6) {
            let name = UInt16(
                bigEndian: payload.loadUnaligned(fromByteOffset: offset, as: UInt16.self))
            let value = Int(
                UInt32(
                    bigEndian: payload.loadUnaligned(fromByteOffset: offset + 2, as: UInt32.self)))
            switch name {
            case 1: try checkPlain(value >= RequestHeaders.tableBytes, "a small header table")
            case 3: streamsMax = value
            case 4: streamWindow = value
            default: break
            }
        }
        appendFrame(.settings, flags: Flag.acknowledges, stream: 0, length: 0)
        hasSettings = true
    }

    private func takeMessages(_ payload: UnsafeRawBufferPointer, _ stream: UInt32) throws {
        guard let index = calls.index(forKey: stream) else { return }
        let answers = calls.values[index].answers
        var rest = payload[...]
        while let bytes = calls.values[index].prefix.takeMessage(
            &rest, isKept: answers == .pipelined)
        {
            switch answers {
            case .one:
                calls.values[index].messageBytes = bytes
            case .many:
                replies.append(Reply(client: calls.values[index].client, messageBytes: bytes))
            case .pipelined:
                try Pipeline.take(calls.values[index].prefix.kept) { replies.append($0) }
            }
        }
    }

    private func end(_ stream: UInt32, _ failure: Failure?) throws {
        guard let call = calls.removeValue(forKey: stream) else { return }
        guard call.answers != .pipelined else {
            // Whose operations were under way is not known here.
            let reason = failure.map(\.description) ?? "without an error"
            throw LoadError(description: "\(endpoint) has ended the pipeline: \(reason)")
        }
        replies.append(
            Reply(client: call.client, messageBytes: call.messageBytes, failure: failure))
    }
}

/// Finds the ends of gRPC messages in the bytes of a stream, however they are cut.
struct MessagePrefix {
    private static let bytes = 5
    private var prefixBytes = 0
    private var length = 0
    private var missing = 0
    /// The newest message, where it `isKept`.
    private(set) var kept: [UInt8] = []

    /// Takes bytes up to the end of a message and returns its length; nil when more has to come.
    mutating func takeMessage(
        _ rest: inout Slice<UnsafeRawBufferPointer>, isKept: Bool
    ) -> Int? {
        if isKept, prefixBytes == 0 { kept.removeAll(keepingCapacity: true) }
        while prefixBytes < Self.bytes {
            guard let byte = rest.popFirst() else { return nil }
            // The first byte says whether the message is compressed.
            length = prefixBytes == 0 ? 0 : length << 8 | Int(byte)
            prefixBytes += 1
            missing = length
        }
        let count = min(missing, rest.count)
        if isKept { kept += UnsafeRawBufferPointer(rebasing: rest.prefix(count)) }
        rest = rest.dropFirst(count)
        missing -= count
        guard missing == 0 else { return nil }
        prefixBytes = 0
        return length
    }
}
