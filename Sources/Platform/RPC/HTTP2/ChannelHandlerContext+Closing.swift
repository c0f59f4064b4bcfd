import NIOCore
import ResourceLimits

extension ChannelHandlerContext {
    /// Ends an HTTP/2 connection after its last frames have left, or after `timeout`. The client then has a second to close.
    ///
    /// Closing at once could drop those frames: a closed socket resets the connection at the client's next WINDOW_UPDATE.
    func closeWhenWritten(within timeout: TimeAmount) {
        let channel: any Channel = channel
        let abort: @Sendable (TimeAmount) -> Void = { delay in
            let timer: Scheduled<Void> = channel.eventLoop.scheduleTask(in: delay) {
                channel.abort()
            }
            channel.closeFuture.whenComplete { _ in timer.cancel() }
        }
        abort(timeout)
        writeAndFlush(NIOAny(ByteBuffer())).assumeIsolated().whenComplete { _ in
            self.close(mode: .output, promise: nil)
            abort(.seconds(1))
        }
    }
}
