import FHIRDatabase
import JSON
import NIOCore
import RPC
import RecordModel
import ResourceLimits

/// The body of a request, which has been received and not yet parsed.
struct ReceivedBody {
    private let decoder: BodyDecoder
    /// Without any `streamed` content; nil if that was the whole body.
    private let bytes: ByteBuffer?
    private var streamed: Streamed?

    /// Few requests have it, so it stays out of the others' frames.
    private final class Streamed {
        let upload: BinaryUpload
        let content: BinaryUpload.Content

        init(_ upload: BinaryUpload, _ content: BinaryUpload.Content) {
            (self.upload, self.content) = (upload, content)
        }
    }

    /// Also charges the request for the parsed body.
    init(
        of request: FHIRRequest, _ head: RequestHead, from upload: inout Upload, db: Database
    ) async throws(FHIRFailure) {
        // RFC 9110, 14.5: the part would be stored as the whole content.
        if request.route.carriesBinary(request.method), head.fields.contains(.contentRange) {
            throw FHIRFailure(
                400, .notSupported,
                "A Binary cannot be written in parts. Send all its content in one request, without Content-Range"
            )
        }
        let memory: MemoryBudget = db.settings.memory
        decoder = try BodyDecoder(head.fields, request, memory: memory)
        upload.digests = try BodyDigests(head.fields)
        if var binary = BinaryUpload(request, head, isCompressed: decoder.isGzip, db: db) {
            switch try await binary.receive(&upload) {
            case .body(let whole): bytes = whole
            case .split(let resource, let content):
                (bytes, streamed) = (resource, Streamed(binary, content))
            }
        } else {
            bytes = try decoder.inflate(
                try await upload.receive(limits: db.limits, memory: memory),
                bytesMax: db.limits.bodyBytesMax, memory: memory)
        }
        let weight: Int = bytes?.withUnsafeReadableBytes(BodyDecoder.weight(of:)) ?? 0
        do throws(FHIRFailure) {
            try await MemoryCharge.current?.take(
                body: inlineBytes + (bytes?.readableBytes ?? 0), weight: inlineBytes + weight)
        } catch {
            discard()
            throw error
        }
    }

    private var inlineBytes: Int {
        if case .inline(let content)? = streamed?.content { content.count } else { 0 }
    }

    func decode(into request: inout FHIRRequest) throws(FHIRFailure) {
        guard let content = streamed?.content else {
            request.body = try decoder.decode(bytes?.readableBytesView ?? ByteBufferView())
            return
        }
        let binary = try decoder.decodeBinary(bytes?.readableBytesView, id: request.route.id)
        request.body = .json(content.adding(to: binary))
        if case .stored(let document) = content { request.uploaded = document }
    }

    /// For a request that has been refused.
    func discard() { streamed?.upload.discard() }
}

extension MemoryCharge {
    /// Charges a body and its parsed form. While it waits for that memory, the budget may evict it.
    ///
    /// - Parameter weight: from `BodyDecoder.weight`.
    func take(body count: Int, weight: Int) async throws(FHIRFailure) {
        // The parser stops at the number of values that fit into the budget.
        let cost: Int = count + min(4 * weight, account.budget.limitBytes)
        guard add(cost) != nil else { return }
        let waiting = MemoryReservation(.receiving, in: account.budget) {}
        waiting.forceResize(to: count)
        do {
            try await retrying(for: .seconds(30), while: { !waiting.isEvicted }) { add(cost) }
        } catch {
            throw FHIRFailure(error)
        }
    }
}
