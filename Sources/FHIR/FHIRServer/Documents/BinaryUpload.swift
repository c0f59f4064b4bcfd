import struct Foundation.Data
import FHIRDatabase
import JSON
import NIOCore
import ObjectStorage
import Primitives
import RPC
import RecordModel
import ResourceLimits

/// Receives the body of a Binary's create or update piece by piece, so that its size does not decide the memory.
///
/// The body is the content, or a Binary in JSON whose `data` is decoded on the way.
struct BinaryUpload {
    enum Received {
        /// It was small after all.
        case body(ByteBuffer)
        /// The JSON of a Binary without its `data`, or nil for a raw body; and the content.
        case split(resource: ByteBuffer?, Content)
    }

    enum Content {
        case inline(Bytes)
        case stored(StoredDocument)

        /// The Binary with this content.
        func adding(to binary: JSONValue) -> JSONValue {
            guard var object = binary.object else { return binary }
            if case .inline(let bytes) = self, bytes.isEmpty { return binary }
            if DocumentMarker.digest(in: object) != nil {
                object = DocumentMarker.filling(object, with: "")
            }
            switch self {
            case .stored(let document):
                return .object(DocumentMarker.marking(object, digest: Hex.encode(document.digest)))
            case .inline(let bytes):
                object["data"] = .string(Data(bytes).base64EncodedString())
                return .object(object)
            }
        }
    }

    private static let pieceBytes: Int = 1 << 20
    /// While a piece takes longer than this, the budget may evict the upload.
    private static let stallTime: Duration = .seconds(2)

    private let db: Database
    private let settings: DocumentSettings?
    private let type: HeaderElement
    private let format: ResourceFormat?
    private let declaredBytes: Int?
    private let name: String
    private let charge: MemoryCharge
    private var heldBytes: Int = 0

    private var inline: Bytes = []
    private var writer: DocumentWriter?

    /// A body up to this size is handled like that of any other request.
    private var wholeBytesMax: Int {
        format == nil ? settings?.thresholdBytes ?? 0 : db.limits.bodyBytesMax
    }
    private var contentBytesMax: Int { settings?.bytesMax ?? db.limits.bodyBytesMax }

    /// nil unless the request may need it.
    init?(
        _ request: FHIRRequest, _ head: RequestHead, isCompressed: Bool, db: Database
    ) {
        guard request.route.carriesBinary(request.method), !isCompressed else { return nil }
        (self.db, settings) = (db, db.documents)
        charge = MemoryCharge(to: RequestAccount.current ?? RequestAccount(in: db.settings.memory))
        type = HeaderElement(head.fields[.contentType] ?? "")
        (format, declaredBytes) = (ResourceFormat(type), head.declaredBodyBytes)
        name = request.route.id.map { "Binary/\($0)" } ?? "Binary"
        guard declaredBytes ?? .max > wholeBytesMax, settings != nil || format == .json else {
            return nil
        }
    }

    mutating func receive(_ upload: inout Upload) async throws(FHIRFailure) -> Received {
        defer { charge.release() }
        do throws(FHIRFailure) { return try await split(&upload) } catch {
            writer?.discard()
            throw error
        }
    }

    private mutating func split(_ upload: inout Upload) async throws(FHIRFailure) -> Received {
        // Base64 with escapes and line breaks stays below twice the content.
        if declaredBytes ?? 0 > contentBytesMax * (format == .json ? 2 : 1) {
            upload.refuse()
            throw tooLarge
        }
        var splitter: MemberSplitter? = format == .json ? MemberSplitter(member: "data") : nil
        let first: Bytes = try await next(&upload)
        var text: Bytes = splitter?.take(first) ?? []
        let isResource: Bool =
            splitter?.resourceType.map { $0 == "Binary" }
            ?? (type.isFHIRType && splitter?.hasMember == true)
        if isResource, upload.isIncomplete, var splitter = splitter.take() {
            var decoder = Base64Decoder()
            while true {
                guard let bytes = decoder.take(text) else { throw Self.notBase64 }
                try await append(bytes)
                guard splitter.rest.count <= db.limits.bodyBytesMax else {
                    throw FHIRFailure(
                        413, .tooLong,
                        "Apart from its data, the Binary has more than \(db.limits.bodyBytesMax) bytes"
                    )
                }
                try await reserve(beside: splitter.rest.count)
                guard upload.isIncomplete else { break }
                text = splitter.take(try await next(&upload))
            }
            guard decoder.isComplete else { throw Self.notBase64 }
            return .split(resource: ByteBuffer(bytes: splitter.rest), try await finish())
        }

        var (held, count): ([Bytes], Int) = ([first], first.count)
        while upload.isIncomplete, declaredBytes == nil, count <= wholeBytesMax {
            held.append(try await next(&upload))
            count += held[held.count - 1].count
            try await reserve(beside: count)
        }
        if !upload.isIncomplete, count <= wholeBytesMax {
            var body = ByteBuffer()
            for piece in held { body.writeBytes(piece) }
            return .body(body)
        }
        if format == .xml, RawBinary.startsLikeResource(ByteBufferView(first.prefix(512))) {
            throw FHIRFailure(
                413, .tooLong,
                "A Binary in XML may have \(db.limits.bodyBytesMax) bytes. Send it as JSON, or send only its content"
            )
        }
        try await append(held.removeFirst())
        while !held.isEmpty || upload.isIncomplete {
            let piece: Bytes = held.isEmpty ? try await next(&upload) : held.removeFirst()
            if splitter?.resourceType == nil {
                splitter?.rest = []
                _ = splitter?.take(piece)
            }
            guard splitter?.resourceType != "Binary" else {
                throw FHIRFailure(
                    400, .structure,
                    "In a Binary of more than \(db.limits.bodyBytesMax) bytes, resourceType must be within the first \(Self.pieceBytes)"
                )
            }
            try await append(piece)
            try await reserve(beside: held.count * Self.pieceBytes)
        }
        return .split(resource: nil, try await finish())
    }

    private func next(_ upload: inout Upload) async throws(FHIRFailure) -> Bytes {
        let memory: MemoryBudget = db.settings.memory
        let stall = Task { [charge, heldBytes, client = upload.client] in
            try await Task.sleep(for: Self.stallTime)
            let evictable = MemoryReservation(.receiving, in: memory) { client.abort() }
            charge.release()
            evictable.forceResize(to: heldBytes)
            return evictable
        }
        defer { stall.cancel() }
        let piece: ByteBuffer = try await upload.receivePiece(
            of: Self.pieceBytes, limits: db.limits, memory: memory)
        stall.cancel()
        if let evictable = try? await stall.value {
            evictable.forceResize(to: 0)
            try await charge.take(heldBytes)
        }
        return piece.withUnsafeReadableBytes { Bytes($0) }
    }

    private mutating func append(_ bytes: Bytes) async throws(FHIRFailure) {
        guard (writer?.count ?? inline.count) + bytes.count <= contentBytesMax else {
            throw tooLarge
        }
        do {
            if writer != nil { return try await writer?.append(bytes[...]) ?? () }
            inline += bytes
            guard let settings, inline.count > settings.thresholdBytes else { return }
            writer = try DocumentWriter(to: try await settings.storeForUpload())
            try await writer?.append(inline[...])
            inline = []
        } catch {
            throw db.failure(error, ofContentOf: name)
        }
    }

    private mutating func finish() async throws(FHIRFailure) -> Content {
        do { return try await writer?.finish().asContent ?? .inline(inline) } catch {
            throw db.failure(error, ofContentOf: name)
        }
    }

    private mutating func reserve(beside other: Int) async throws(FHIRFailure) {
        let own: Int = writer.map { min(4 * $0.count, DocumentWriter.memoryBytes) } ?? inline.count
        try await charge.take(own + other - heldBytes)
        heldBytes = own + other
    }

    /// Deletes the uploaded content of a write that is known not to have been applied.
    func discard() { writer?.discard() }

    private var tooLarge: FHIRFailure {
        FHIRFailure(
            413, .tooLong,
            "The content is larger than \(contentBytesMax) bytes"
                + (settings == nil
                    ? ". Larger content needs the setting document-bucket"
                    : ", the setting document-size-max"))
    }

    private static let notBase64 = FHIRFailure(
        400, .value, "Binary.data is not base64", expression: "Binary.data")
}

extension StoredDocument {
    fileprivate var asContent: BinaryUpload.Content { .stored(self) }
}
