import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

/// A call of `spine.v1.Records/Feed`: how far its client has been told, and when it is to hear that nothing has
/// happened.
struct MemoryFeed {
    let stream: MemoryStream
    var read: ChangeRead
    let progressInterval: UInt64
    var progressDue: MonotonicTime

    mutating func write(_ changes: [RecordVersion], _ now: MonotonicTime) {
        stream.writer.write(
            ByteBuffer(encoding: Spine_V1_FeedResponse(changes, next: read.from)))
        progressDue = MonotonicTime(nanoseconds: now.nanoseconds + progressInterval)
    }
}

extension MemoryShard {
    func feed(_ stream: MemoryStream, _ event: MemoryStream.Event) {
        switch event {
        case .message(let message):
            // Ended by the node, while this was on its way.
            guard !stream.writer.isClosed else { return }
            do throws(EtcdError) { try begin(message, stream) } catch { end(stream, error) }
        case .halfClosed:
            if feeds[stream.id] == nil { stream.end(.malformed("a feed needs a request")) }
        // Feeds are looked at after each event.
        case .writable: break
        case .closed: feeds[stream.id] = nil
        }
    }

    private func begin(_ message: ByteBuffer, _ stream: MemoryStream) throws(EtcdError) {
        guard feeds[stream.id] == nil else {
            throw .malformed("a feed accepts only one request; open another stream")
        }
        let wire = try Spine_V1_FeedRequest(decoding: message)
        let read = try ChangeRead(wire, newest: store.watchableRevision)
        let interval = UInt64(try wire.progressInterval()) * 1_000_000_000
        var feed = MemoryFeed(
            stream: stream, read: read, progressInterval: interval, progressDue: clock.now)
        // Says where it begins, so that who loses the call can go on.
        feed.write([], clock.now)
        feeds[stream.id] = feed
    }

    private func end(_ stream: MemoryStream, _ error: EtcdError) {
        feeds[stream.id] = nil
        stream.end(error)
    }

    func endFeeds(_ error: EtcdError) {
        for feed in feeds.values { end(feed.stream, error) }
    }

    /// - Returns: when one of them is to hear of progress.
    func tellFeeds(_ now: MonotonicTime) -> MonotonicTime? {
        for id in feeds.keys.sorted() { tell(id, now) }
        return feeds.values.map(\.progressDue).min()
    }

    private func tell(_ id: UInt64, _ now: MonotonicTime) {
        guard var feed = feeds[id] else { return }
        while feed.stream.writer.isWritable, store.watchableRevision >= feed.read.from.revision {
            let read = feed.read
            do throws(EtcdError) {
                let page = try self.read(
                    { reader throws(RecordReadFailure) in try reader.changes(read) },
                    refused: { EtcdError(following: $0, from: read.from.revision) })
                feed.read.from = page.next
                if !page.changes.isEmpty { feed.write(page.changes, now) }
            } catch {
                return end(feed.stream, error)
            }
        }
        if feed.progressDue <= now { feed.write([], now) }
        feeds[id] = feed
    }
}
