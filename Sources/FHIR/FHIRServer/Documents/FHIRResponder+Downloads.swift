import FHIRDatabase
import JSON
import NIOCore
import Primitives
import RPC
import RecordModel
import ResourceLimits
import Synchronization

extension FHIRResponder {
    /// The response to a read of content, or of resources whose content is in the bucket.
    func download(
        _ answer: FHIRAnswer, _ body: JSONValue, to request: FHIRRequest, _ head: RequestHead,
        _ encoder: ResponseEncoder, client: any FHIRConnection
    ) async throws(FHIRFailure) -> ServerResponse {
        var (status, headers) = (
            answer.status, ResponseEncoder.headers(of: answer, base: request.base)
        )
        var text: DocumentText
        if encoder.sendsContent(of: body, to: request) {
            let digest: String? = body.object.flatMap(DocumentMarker.digest)
            let document = answer.documents.first { Hex.encode($0.stored.digest) == digest }
            let inline: Bytes = document == nil ? try RawBinary.content(of: body) : []
            let size: Int = document?.bytes ?? inline.count
            var hasStrongDate = false
            if head.fields[.ifRange] == headers[.lastModified], let version = answer.version,
                let id = request.route.id
            {
                hasStrongDate = try await service.db.isFirstInItsSecond(
                    version, of: KeptResource.key(request.route.typeName, id))
            }
            guard
                let range = ByteRange.select(
                    head.fields, size: size, hasStrongDate: hasStrongDate, status: &status,
                    headers: &headers)
            else {
                var refusal: ServerResponse = encoder.response(
                    FHIRFailure(416, .value, "The Range starts beyond the content's \(size) bytes"))
                refusal.headers[.contentRange] = "bytes */\(size)"
                return refusal
            }
            RawBinary.describe(body, in: &headers)
            text =
                document.map { DocumentText($0, range: range) }
                ?? DocumentText(Bytes(inline[range]))
        } else {
            var slots = DocumentSlots()
            let encoded: Bytes = try encoder.encode(
                slots.reserving(answer.documents, in: body), headers: &headers)
            text = slots.text(encoded)
        }
        let coding = BodyEncoder(head)
        let mayCompress: Bool = text.isSmall && status == 200
        guard !coding.isHead || mayCompress && coding.acceptsGzip else {
            headers[.contentLength] = String(text.count)
            return ServerResponse(status: status, headers: headers)
        }
        let reservation = MemoryReservation(.sending, in: memory, canWait: true) { client.abort() }
        do throws(RecordServiceError) {
            try await MemoryCharge(to: RequestAccount(in: memory)).retrying {
                reservation.resize(to: text.memoryBytes) ? nil : .overload
            }
        } catch { throw FHIRFailure(error) }
        let db: Database = service.db
        let start: Bytes = try await text.begin(db)
        if text.isSmall {
            reservation.forceResize(to: 0)
            let response: ServerResponse =
                mayCompress
                ? coding.response(status, headers, start)
                : ServerResponse(
                    status: status, headers: headers, body: .bytes(ByteBuffer(bytes: start)))
            return try response.reserved(in: memory, client: client, mayDrop: true)
        }
        // A copy of the text in the closure would keep its first part until the end.
        let unsent = Handover(text)
        return ServerResponse(
            status: status, headers: headers,
            body: .written(length: text.count) { writer in
                defer { reservation.forceResize(to: 0) }
                var text: DocumentText? = unsent.take()
                var piece: ByteBuffer? = start.withUnsafeBytes(ByteBuffer.init(bytes:))
                while let buffer = piece {
                    // On the event loop, so that a slice costs no change of threads.
                    try await SlicingWriter(base: writer, reservation: reservation).write(buffer)
                    piece = try await EventLoopExecutor.leave { () async throws -> ByteBuffer? in
                        try await text?.next(db)?.withUnsafeBytes(ByteBuffer.init(bytes:))
                    }
                }
            })
    }
}

private final class Handover: Sendable {
    private let text: Mutex<DocumentText?>

    init(_ text: DocumentText) { self.text = Mutex(text) }

    func take() -> DocumentText? { text.withLock { $0.take() } }
}
