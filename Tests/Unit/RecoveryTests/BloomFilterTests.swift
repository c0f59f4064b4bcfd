import Testing

import BackupRepository

@Suite struct BloomFilterTests {
    @Test(arguments: [0, 10, 5_000])
    func itHasEveryMemberAndFewOthers(count: Int) {
        var filter = BloomFilter()
        for member in 0..<count { filter.insert(member) }
        #expect(filter.isEmpty == (count == 0))
        #expect((0..<count).allSatisfy { filter.mayContain($0) })
        #expect((count..<count + 1_000).count { filter.mayContain($0) } < 5)
    }
}
