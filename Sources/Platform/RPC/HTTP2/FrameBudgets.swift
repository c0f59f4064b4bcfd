import NIOCore

/// How many frames that cost the client nothing a connection may bring (`RPCServerSettings`).
struct FrameBudgets {
    /// At most so many within a window of time.
    private struct Rate {
        let countMax: Int
        let window: TimeAmount
        var count = 0
        var began = NIODeadline.now()

        mutating func take() -> Bool {
            count += 1
            guard count > countMax else { return true }
            let now = NIODeadline.now()
            guard now - began > window else { return false }
            began = now
            count = 1
            return true
        }
    }

    private var resets: Rate
    private var controls: Rate
    private let malformedMax: Int
    private var malformed = 0
    private let emptyDataMax: Int
    private var emptyData = 0
    private let bufferedControlsMax: Int
    private var bufferedControls = 0

    init(_ settings: RPCServerSettings) {
        resets = Rate(
            countMax: settings.resetFramesMax, window: settings.resetFrameWindow.timeAmount)
        controls = Rate(
            countMax: settings.controlFramesMax, window: settings.controlFrameWindow.timeAmount)
        malformedMax = settings.malformedStreamsMax
        emptyDataMax = settings.emptyDataFramesMax
        bufferedControlsMax = settings.bufferedControlFramesMax
    }

    mutating func reset() throws(ConnectionFault) {
        guard resets.take() else {
            throw ConnectionFault(.enhanceYourCalm, "too many RST_STREAM frames")
        }
    }

    /// PING, SETTINGS, PRIORITY, and what is not known.
    mutating func control() throws(ConnectionFault) {
        guard controls.take() else {
            throw ConnectionFault(.enhanceYourCalm, "too many control frames")
        }
    }

    mutating func malformedStream() throws(ConnectionFault) {
        malformed += 1
        guard malformed <= malformedMax else {
            throw ConnectionFault(.enhanceYourCalm, "too many malformed streams")
        }
    }

    mutating func data(isEmpty: Bool) throws(ConnectionFault) {
        emptyData = isEmpty ? emptyData + 1 : 0
        guard emptyData <= emptyDataMax else {
            throw ConnectionFault(.enhanceYourCalm, "too many empty DATA frames")
        }
    }

    /// An answer to a control frame waits for a full socket.
    mutating func buffered() throws(ConnectionFault) {
        bufferedControls += 1
        guard bufferedControls <= bufferedControlsMax else {
            throw ConnectionFault(.enhanceYourCalm, "too many control frames unread")
        }
    }

    mutating func socketTakes() { bufferedControls = 0 }
}
