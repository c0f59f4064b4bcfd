import RPC
import struct Foundation.Data
import NIOCore
import SwiftProtobuf
import WireProtocol

typealias RequestPart = Spine_V1_ForwardedRequestPart
typealias ResponsePart = Spine_V1_ForwardedResponsePart

extension ByteBuffer {
    /// Takes the bytes of one message; nil at the end.
    mutating func readBodyPart() -> Data? {
        guard readableBytes > 0 else { return nil }
        return readSlice(length: Swift.min(SlicingWriter.sliceBytes, readableBytes))?
            .withUnsafeReadableBytes { Data($0) }
    }
}

extension MessageHeaders {
    init(_ headers: [Spine_V1_ForwardedHeader]) {
        self.init()
        for header in headers {
            guard let name = MessageHeaders.Name(header.name) else { continue }
            append(name, String(decoding: header.value, as: UTF8.self))
        }
    }

    var forwarded: [Spine_V1_ForwardedHeader] {
        fields.map { field in
            var header = Spine_V1_ForwardedHeader()
            header.name = field.name.text
            header.value = Data(field.value.utf8)
            return header
        }
    }
}

extension RequestPart.Head {
    init(_ request: ServerRequest, from client: any FHIRConnection) {
        self.init()
        (method, authority, path) = (
            request.method, request.authority ?? "", request.target
        )
        (headers, isSecure) = (request.headers.forwarded, client.isSecure)
        (clientAddress, clientPort) = (client.peer?.ipAddress ?? "", UInt32(client.peer?.port ?? 0))
    }

    /// nil unless the method is a token, as a header's name is.
    var request: ServerRequest? {
        guard MessageHeaders.Name(method) != nil else { return nil }
        return ServerRequest(
            method: method, target: path, authority: authority, headers: MessageHeaders(headers))
    }

    var peer: SocketAddress? {
        clientAddress.isEmpty
            ? try? SocketAddress(unixDomainSocketPath: "unix")
            : try? SocketAddress(ipAddress: clientAddress, port: Int(UInt16(clamping: clientPort)))
    }
}
