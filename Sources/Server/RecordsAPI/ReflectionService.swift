import struct Foundation.Data
import NIOCore
import RPC
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// gRPC's server reflection (grpc/grpc-proto, `grpc/reflection/v1/reflection.proto`), from the compiled proto files.
package struct ReflectionService: Sendable {
    private let services: [String]
    /// By the name of a file: its descriptor, then those of its imports.
    private var files: [String: [Data]] = [:]
    /// The name of the file that declares each symbol.
    private var symbols: [String: String] = [:]

    /// - Parameter paths: of the methods that are served.
    package init(paths: some Sequence<String>) throws {
        services = Set(paths.map { String($0.dropFirst().prefix { $0 != "/" }) }).sorted()
        let compiled = Data(base64Encoded: Self.descriptors) ?? Data()
        // protoc puts a file after its imports.
        for file in try Google_Protobuf_FileDescriptorSet(serializedBytes: compiled).file {
            var needed: [Data] = [try file.serializedBytes()]
            for other in file.dependency.flatMap({ files[$0] ?? [] }) where !needed.contains(other)
            {
                needed.append(other)
            }
            files[file.name] = needed
            let declared: [String] = file.service.flatMap { service in
                [service.name] + service.method.map { "\(service.name).\($0.name)" }
            }
            for name in declared + Self.names(file.messageType, file.enumType) {
                symbols["\(file.package).\(name)"] = file.name
            }
        }
    }

    private static func names(
        _ messages: [Google_Protobuf_DescriptorProto],
        _ enums: [Google_Protobuf_EnumDescriptorProto]
    ) -> [String] {
        enums.map(\.name)
            + messages.flatMap { message -> [String] in
                let members: [String] =
                    message.field.map(\.name) + names(message.nestedType, message.enumType)
                return [message.name] + members.map { "\(message.name).\($0)" }
            }
    }

    package var methods: [String: RPCMethod] {
        let method = RPCMethod.bidirectional { _, writer in Stream(self, writer) }
        return Dictionary(uniqueKeysWithValues: MethodPath.reflection.map { ($0, method) })
    }

    /// `ServerReflectionResponse` for a `ServerReflectionRequest`.
    private func response(to message: ByteBuffer) throws -> ByteBuffer {
        let request: Fields = try MessageLimits.reflection.decode(message)
        let query = request.values.last { $0.number > 1 }
        let name = String(decoding: query?.bytes ?? Data(), as: UTF8.self)
        let file: String? = query?.number == 3 ? name : query?.number == 4 ? symbols[name] : nil
        var response = Fields(values: [(2, try request.serializedBytes())])
        if let needed = file.flatMap({ files[$0] }) {
            try response.add(4, Fields(values: needed.map { (1, $0) }))
        } else if query?.number == 6, symbols[name] != nil {
            // No message has extensions.
            try response.add(5, Fields(values: [(1, Data(name.utf8))]))
        } else if query?.number == 7 {
            var list = Fields()
            for service in services { try list.add(1, Fields(values: [(1, Data(service.utf8))])) }
            try response.add(6, list)
        } else {
            let reason = Data("this server has no such file, symbol or extension".utf8)
            try response.add(7, Fields(values: [(2, reason)], code: .notFound))
        }
        return ByteBuffer(bytes: try response.serializedBytes() as [UInt8])
    }

    private final class Stream: RPCStreamHandler {
        private let service: ReflectionService
        private let writer: RPCStreamWriter

        init(_ service: ReflectionService, _ writer: RPCStreamWriter) {
            (self.service, self.writer) = (service, writer)
        }

        func received(message: ByteBuffer) {
            do {
                writer.write(try service.response(to: message))
                if !writer.isWritable { writer.pauseReading() }
            } catch {
                writer.finish(RPCStatus(error as? EtcdError ?? .undecodable("\(error)")))
            }
        }

        func becameWritable() { writer.resumeReading() }
        func receivedHalfClose() { writer.finish() }
        func cancelled() {}
    }
}

/// Any message of reflection. All their fields are length-delimited, but for an error's code.
private struct Fields: Message {
    static let protoMessageName = "grpc.reflection.v1.ServerReflectionRequest"

    var values: [(number: Int, bytes: Data)] = []
    var code: RPCStatusCode?
    var unknownFields = UnknownStorage()

    mutating func add(_ number: Int, _ message: Fields) throws {
        values.append((number, try message.serializedBytes()))
    }

    mutating func decodeMessage(decoder: inout some SwiftProtobuf.Decoder) throws {
        while let number = try decoder.nextFieldNumber() {
            var bytes: Data?
            if number <= 7 { try decoder.decodeSingularBytesField(value: &bytes) }
            if let bytes { values.append((number, bytes)) }
        }
    }

    func traverse(visitor: inout some Visitor) throws {
        if let code {
            try visitor.visitSingularInt32Field(value: Int32(code.rawValue), fieldNumber: 1)
        }
        for (number, bytes) in values {
            try visitor.visitSingularBytesField(value: bytes, fieldNumber: number)
        }
    }

    func isEqualTo(message: any Message) -> Bool {
        (try? serializedBytes() as Data) == (try? message.serializedBytes())
    }
}
