import struct Foundation.Data
import HTTPTypes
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

extension HTTPFields {
    init(_ headers: [Spine_V1_ForwardedHeader]) {
        self.init()
        for header in headers {
            guard let name = HTTPField.Name(header.name) else { continue }
            append(HTTPField(name: name, value: header.value))
        }
    }

    var forwarded: [Spine_V1_ForwardedHeader] {
        map { field in
            var header = Spine_V1_ForwardedHeader()
            header.name = field.name.rawName
            header.value = field.withUnsafeBytesOfValue { Data($0) }
            return header
        }
    }
}

extension RequestPart.Head {
    init(_ request: HTTPRequest, from client: any FHIRConnection) {
        self.init()
        (method, authority, path) = (
            request.method.rawValue, request.authority ?? "", request.path ?? "/"
        )
        (headers, isSecure) = (request.headerFields.forwarded, client.isSecure)
        (clientAddress, clientPort) = (client.peer?.ipAddress ?? "", UInt32(client.peer?.port ?? 0))
    }

    var request: HTTPRequest? {
        HTTPRequest.Method(method).map {
            HTTPRequest(
                method: $0, scheme: nil, authority: authority, path: path,
                headerFields: HTTPFields(headers))
        }
    }

    var peer: SocketAddress? {
        clientAddress.isEmpty
            ? try? SocketAddress(unixDomainSocketPath: "unix")
            : try? SocketAddress(ipAddress: clientAddress, port: Int(UInt16(clamping: clientPort)))
    }
}
