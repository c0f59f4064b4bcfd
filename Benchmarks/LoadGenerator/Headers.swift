import NIOCore
import NIOHPACK

/// The gRPC methods that the generator calls.
enum Method: Int, CaseIterable {
    case put, range, transact, watch, grantLease, keepLease, get, write, query, pipeline

    var path: String {
        switch self {
        case .put: "/etcdserverpb.KV/Put"
        case .range: "/etcdserverpb.KV/Range"
        case .transact: "/etcdserverpb.KV/Txn"
        case .watch: "/etcdserverpb.Watch/Watch"
        case .grantLease: "/etcdserverpb.Lease/LeaseGrant"
        case .keepLease: "/etcdserverpb.Lease/LeaseKeepAlive"
        case .get: "/spine.v1.Records/Get"
        case .write: "/spine.v1.Records/Write"
        case .query: "/spine.v1.Records/Query"
        case .pipeline: "/spine.v1.Records/Pipeline"
        }
    }
}

/// Header blocks of requests (RFC 7541). As every gRPC client does, it names a header once and then sends
/// its place in the table: the server decodes six bytes for a request.
struct RequestHeaders {
    /// What the entries below take of the server's table, at most.
    static let tableBytes = 1024
    /// The first place of the dynamic table (RFC 7541 section 2.3.3).
    private static let firstDynamic = 62

    /// That all requests speak of; nil: the one that plain clients see.
    private let keyspace: String?
    private let token: String?
    /// Name and value of what has been told, in order.
    private var known: [String] = []
    private var paths = [Int?](repeating: nil, count: Method.allCases.count)

    init(keyspace: String?, token: String?) {
        self.keyspace = keyspace
        self.token = token
    }

    mutating func append(_ method: Method, authority: String, to output: inout [UInt8]) {
        output.append(0x83)  // :method: POST
        output.append(0x86)  // :scheme: http
        if let place = paths[method.rawValue] {
            output.append(index(of: place))
        } else {
            paths[method.rawValue] = known.count
            tell(":path", method.path, &output)
        }
        if known.count > 1 {
            // Told after the first path, in this order.
            for place in 1...3 + (keyspace == nil ? 0 : 1) + (token == nil ? 0 : 1) {
                output.append(index(of: place))
            }
        } else {
            tell(":authority", authority, &output)
            tell("content-type", "application/grpc", &output)
            tell("te", "trailers", &output)
            if let keyspace { tell("spine-keyspace", keyspace, &output) }
            if let token { tell("token", token, &output) }
        }
    }

    private func index(of place: Int) -> UInt8 {
        0x80 | UInt8(Self.firstDynamic + known.count - 1 - place)
    }

    /// A literal with incremental indexing (RFC 7541 section 6.2.1).
    private mutating func tell(_ name: String, _ value: String, _ output: inout [UInt8]) {
        precondition(name.utf8.count < 127 && value.utf8.count < 127)
        output.append(0x40)
        output.append(UInt8(name.utf8.count))
        output += Array(name.utf8)
        output.append(UInt8(value.utf8.count))
        output += Array(value.utf8)
        known.append(name)
    }
}

/// Why a server did not do what it was asked for.
struct Failure: CustomStringConvertible {
    /// What gRPC calls RESOURCE_EXHAUSTED.
    private static let refusal = 8

    /// gRPC's status code; nil: there was none.
    var status: Int?
    var message: String

    /// The server had no room, and has certainly done nothing.
    var isRefusal: Bool { status == Self.refusal }
    var description: String { status.map { "status \($0): \(message)" } ?? message }
}

/// Header blocks of answers.
struct ResponseHeaders {
    private var decoder = HPACKDecoder(allocator: ByteBufferAllocator())
    /// Blocks that say that all is well and only name places in the table. They stay true, and need no
    /// decoding, until the table changes.
    private var good: [[UInt8]] = []

    /// Why a call failed, if the block is one that says so.
    mutating func failure(in block: UnsafeRawBufferPointer) throws -> Failure? {
        for known in good where known.elementsEqual(block) { return nil }
        var buffer = ByteBuffer(bytes: block)
        let headers = try decoder.decodeHeaders(from: &buffer)
        // A byte with its first bit set is a place in the table (RFC 7541 section 6.1), unless the place
        // goes on in the next one.
        let onlyPlaces = block.allSatisfy { $0 > 0x80 && $0 < 0xff }
        if !onlyPlaces { good = [] }
        if let status = headers.first(name: ":status"), status != "200" {
            return Failure(message: "HTTP status \(status)")
        }
        if let status = headers.first(name: "grpc-status"), status != "0" {
            return Failure(
                status: Int(status), message: headers.first(name: "grpc-message") ?? "")
        }
        if onlyPlaces { good.append([UInt8](block)) }
        return nil
    }
}
