import RPC
import FHIRDatabase
import FHIRValidation
import Gzip
import JSON
import NIOCore
import ResourceLimits

/// Turns the bytes of a request into its `FHIRRequest.Body`.
struct BodyDecoder {
    private enum Kind {
        case form, jsonPatch
        case resource(ResourceFormat)
        /// Content, unless it is a Binary resource in this format.
        case binary(ResourceFormat?, id: String?)
    }

    /// About the memory of one parsed value, however short its text is.
    private static let valueBytes = 64

    private let kind: Kind
    private let valuesMax: Int
    let isGzip: Bool
    private let fields: MessageHeaders

    /// Checks `Content-Type` and `Content-Encoding`, so that a refused body need not be received.
    init(_ fields: MessageHeaders, _ request: FHIRRequest, memory: MemoryBudget) throws(FHIRFailure)
    {
        valuesMax = memory.limitBytes / Self.valueBytes
        self.fields = fields
        let codings = HeaderElement.list(fields[.contentEncoding]).map(\.name)
            .filter { $0 != "identity" }
        isGzip = codings == ["gzip"] || codings == ["x-gzip"]
        guard isGzip || codings.isEmpty else {
            throw FHIRFailure(415, .notSupported, "The only supported Content-Encoding is gzip")
        }
        kind = try Self.kind(HeaderElement(fields[.contentType] ?? ""), request)
    }

    private static func kind(
        _ type: HeaderElement, _ request: FHIRRequest
    ) throws(FHIRFailure) -> Kind {
        if request.route.carriesBinary(request.method) {
            guard case .instance(_, let id) = request.route else {
                return .binary(ResourceFormat(type), id: nil)
            }
            return .binary(ResourceFormat(type), id: id)
        }
        let kind: Kind
        if request.route.isSearchByPost {
            let form = "application/x-www-form-urlencoded"
            guard type.name == form else { throw unsupported("Content-Type must be \(form)") }
            kind = .form
        } else if request.method == .patch, type.name == "application/json-patch+json" {
            kind = .jsonPatch
        } else if let format = ResourceFormat(type) {
            kind = .resource(format)
        } else {
            throw unsupported(
                type.allowsR4
                    ? "Content-Type must be application/fhir+json or application/fhir+xml"
                    : "fhirVersion must be 4.0")
        }
        guard type.allowsUTF8 else { throw unsupported("charset must be UTF-8") }
        return kind
    }

    private static func unsupported(_ rule: String) -> FHIRFailure {
        FHIRFailure(415, .notSupported, "The body's \(rule)")
    }

    /// Removes the content coding. The output is reserved in `memory` until this returns.
    func inflate(
        _ body: ByteBuffer, bytesMax: Int, memory: MemoryBudget
    ) throws(FHIRFailure) -> ByteBuffer {
        guard isGzip else { return body }
        let reservation = MemoryReservation(.processing, in: memory)
        var size = 0
        do {
            return try Gzip.decompress(body) {
                size = $0
                return size <= bytesMax && reservation.resize(to: body.readableBytes + size)
            }
        } catch {
            guard error == .stopped else {
                throw FHIRFailure(400, .structure, "The body cannot be inflated: \(error)")
            }
            guard size <= bytesMax else {
                throw FHIRFailure(
                    413, .tooLong, "The inflated body is larger than \(bytesMax) bytes")
            }
            throw FHIRFailure(.overload, in: memory)
        }
    }

    /// A parsed body takes about four times its weight. A body of many short values weighs more than its size.
    static func weight(of body: UnsafeRawBufferPointer) -> Int {
        max(body.count, body.valueMarkCount * valueBytes / 4)
    }

    func decode(_ bytes: ByteBufferView) throws(FHIRFailure) -> FHIRRequest.Body {
        switch kind {
        case .form:
            try Self.checkEncoding(bytes)
            guard let text = String(validating: bytes, as: UTF8.self) else {
                throw .notUTF8("The form")
            }
            return .form(try RequestTarget.items(text))
        case .jsonPatch: return .jsonPatch(try parse(bytes, as: .json))
        case .resource(let format): return .json(try parse(bytes, as: format))
        case .binary(let format, let id):
            var value: JSONValue?
            if let format {
                do { value = try parse(bytes, as: format) } catch {
                    if RawBinary.startsLikeResource(bytes) { throw error }
                }
            }
            if let value, value["resourceType"] == "Binary" {
                return .json(try RawBinary.addingContext(from: fields, to: value))
            }
            return .json(RawBinary.resource(bytes, id: id, fields: fields))
        }
    }

    /// The Binary of a streamed request, without its content.
    ///
    /// - Parameter json: nil if the body was the content.
    func decodeBinary(_ json: ByteBufferView?, id: String?) throws(FHIRFailure) -> JSONValue {
        if let json { return try RawBinary.addingContext(from: fields, to: parse(json, as: .json)) }
        return RawBinary.resource(ByteBufferView(), id: id, fields: fields)
    }

    /// Names the causes that a parser would report as a bad first byte.
    private static func checkEncoding(_ bytes: ByteBufferView) throws(FHIRFailure) {
        let start = Array(bytes.prefix(2))
        if start == [0x1F, 0x8B] {
            throw FHIRFailure(
                400, .structure,
                "The body is gzip data: compress it once, and send Content-Encoding: gzip")
        }
        if start == [0xFF, 0xFE] || start == [0xFE, 0xFF] || start.count(where: { $0 == 0 }) == 1 {
            throw FHIRFailure(400, .structure, "The body looks like UTF-16: send it as UTF-8")
        }
    }

    private func parse(
        _ bytes: ByteBufferView, as format: ResourceFormat
    ) throws(FHIRFailure) -> JSONValue {
        try Self.checkEncoding(bytes)
        switch format {
        case .json:
            do {
                return try JSONParser.parse(bytes.withoutByteOrderMark, valuesMax: valuesMax)
            } catch {
                if case .tooManyValues = error.reason {
                    throw FHIRFailure(
                        413, .tooCostly,
                        "The body has more than \(valuesMax) JSON values, the most that fit in --request-memory-bytes"
                    )
                }
                throw FHIRFailure(400, .structure, "Not JSON: \(error)")
            }
        case .xml:
            do {
                return try FHIRXML.read(Array(bytes))
            } catch {
                throw FHIRFailure(
                    400, error.kind == .tooCostly ? .tooCostly : .structure,
                    "Not FHIR XML: \(error)", expression: error.path)
            }
        }
    }
}
