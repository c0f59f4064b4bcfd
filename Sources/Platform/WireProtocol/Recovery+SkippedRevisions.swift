import RecordModel

extension SkippedRevisions {
    /// Returns nil if the gaps overlap, are out of order or are too many.
    package init?(wire: [Spine_V1_RevisionGap]) {
        self.init(wire.map { Gap(point: Revision($0.point), resumed: Revision($0.resumed)) })
    }

    package var wire: [Spine_V1_RevisionGap] {
        gaps.map { gap in
            var wire = Spine_V1_RevisionGap()
            wire.point = gap.point.rawValue
            wire.resumed = gap.resumed.rawValue
            return wire
        }
    }
}
