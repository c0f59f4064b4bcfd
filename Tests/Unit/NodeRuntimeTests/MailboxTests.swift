import Testing
import Threading

@testable import NodeRuntime

@Suite struct MailboxTests {
    @Test func whatIsPostedTogetherIsTakenTogether() {
        let mailbox = Mailbox<Int>(capacity: 1_000_000)
        let posters = (0..<4).map { poster in
            DedicatedThread(name: "poster") {
                for start in stride(from: 0, to: 2_000, by: 100) {
                    let posted = mailbox.post(
                        together: (start..<start + 100).map { $0 + poster << 20 })
                    precondition(posted)
                }
            }
        }
        var taken = 0
        var batch: [Int] = []
        while taken < 8_000, mailbox.take(into: &batch, until: nil) {
            #expect(batch.count % 100 == 0)
            for start in stride(from: 0, to: batch.count, by: 100) {
                #expect(
                    Array(batch[start..<start + 100]) == Array(batch[start]..<batch[start] + 100))
            }
            taken += batch.count
        }
        for poster in posters { poster.join() }
    }

    @Test func aLookAtAnEarlierTickDoesNotEndTheWait() {
        let mailbox = Mailbox<Int>(capacity: 1)
        let due = monotonicNanoseconds() + 20_000_000
        mailbox.setDue(at: due)
        #expect(mailbox.waitUntilDue(tick: 1_000_000))
        #expect(monotonicNanoseconds() >= due)
    }

    @Test func allAreTakenOrNone() {
        let mailbox = Mailbox<Int>(capacity: 3)
        #expect(mailbox.post(together: [1, 2]))
        #expect(!mailbox.post(together: [3, 4]))
        #expect(mailbox.post(3))
        var batch: [Int] = []
        _ = mailbox.take(into: &batch, until: 0)
        #expect(batch == [1, 2, 3])
        mailbox.close()
        #expect(!mailbox.post(together: [5]))
        #expect(mailbox.post(together: []))
    }
}
