/// Entries of one term, from `firstIndex` up to the next run or the log's end.
@usableFromInline package struct TermRun: Hashable, Sendable {
    @usableFromInline package var firstIndex: LogIndex
    @usableFromInline package var term: Term

    @inlinable package init(firstIndex: LogIndex, term: Term) {
        self.firstIndex = firstIndex
        self.term = term
    }
}
