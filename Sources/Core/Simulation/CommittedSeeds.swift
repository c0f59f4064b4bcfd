/// Seeds that together inject every fault and reach every rare path: `simulate --committed` runs them
/// all, and fails when one of them does, or when a fault or a path is missing.
package enum CommittedSeeds {
    /// The single ones reach what is rarest: an acknowledgement of entries that others have replaced, a
    /// configuration that is taken back, a log that has forgotten, a snapshot that breaks off, an entry
    /// that is repaired and truncated in one event. The last ones are regression seeds.
    package static let list =
        [1, 11, 13, 18, 2007, 3034, 9_100_179] + Array(UInt64(1000)..<1070) + [
            9_200_079, 20_261_226_350, 20_261_228_379, 20_261_229_354, 20_261_230_825,
            20_261_231_323, 20_261_232_051, 20_261_233_971, 20_261_234_680, 20_261_237_910,
            1_798_740_001_980,
        ]
}
