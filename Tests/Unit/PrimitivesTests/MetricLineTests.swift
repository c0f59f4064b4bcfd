import Primitives
import Testing

@Suite struct MetricLineTests {
    @Test func bucketsAreCumulativeAndKeepTheirLabels() {
        let text = MetricLine.text([
            .gauge("up", "Is up.", true),
            .histogram(
                "wait", "Waits.", bounds: [0.5], [.init(labels: #"a="b""#, counts: [2, 1], sum: 4)]),
        ])
        #expect(
            text == """
                # HELP up Is up.
                # TYPE up gauge
                up 1
                # HELP wait Waits.
                # TYPE wait histogram
                wait_bucket{a="b",le="0.5"} 2
                wait_bucket{a="b",le="+Inf"} 3
                wait_sum{a="b"} 4.0
                wait_count{a="b"} 3

                """)
    }
}
