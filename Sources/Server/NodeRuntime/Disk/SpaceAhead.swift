import ReplicatedLog

/// Which space of the log's newest segment is to be written with zeroes before the log comes to it.
///
/// Space that is only reserved costs the first write to each of its blocks a commit of the file system's
/// journal, within the sync that somebody waits for (docs/decisions/0012-space-ahead-is-written.md). A
/// segment fills from both ends, so the neighbours of whatever was written are wanted.
struct SpaceAhead {
    /// Large, so that many appends share its one commit; small, as an append that comes while it is
    /// written waits.
    static let stretchBytes = 256 << 10

    /// More between two questions means large appends. Beside those a commit is little, and all that
    /// they write would be written twice.
    static let writtenBytesMax = 16 << 10

    private var segment: SegmentNumber?
    private var writtenBytes = 0
    /// By number, as everywhere here.
    private var wanted: [Int] = []
    /// True for those that are wanted, or have been.
    private var isKnown: [Bool] = []

    mutating func wrote(_ bytes: Int, at offset: Int, of segment: SegmentNumber) {
        if segment != self.segment {
            self = SpaceAhead()
            self.segment = segment
        }
        writtenBytes += bytes
        want(offset / Self.stretchBytes - 1)
        want((offset + bytes - 1) / Self.stretchBytes + 1)
    }

    private mutating func want(_ stretch: Int) {
        guard stretch >= 0 else { return }
        while isKnown.count <= stretch { isKnown.append(false) }
        guard !isKnown[stretch] else { return }
        isKnown[stretch] = true
        wanted.append(stretch)
    }

    /// Where a stretch begins that is to be written, if it holds nothing. It may lie behind the
    /// segment's end. None is named twice.
    mutating func next() -> (segment: SegmentNumber, offset: Int)? {
        if writtenBytes > Self.writtenBytesMax {
            for stretch in wanted { isKnown[stretch] = false }
            wanted = []
        }
        writtenBytes = 0
        guard let segment, let stretch = wanted.popLast() else { return nil }
        return (segment, stretch * Self.stretchBytes)
    }
}
