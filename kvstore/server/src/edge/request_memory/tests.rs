use super::*;

const MIB: usize = 1 << 20;

fn unfinished() -> Arc<RequestMemory> {
    RequestMemory::new(MIB, Connections::new(&prometheus::Registry::new()))
}

async fn is_gone(reservation: &mut Reservation) -> bool {
    timeout(Duration::ZERO, reservation.revoked()).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn who_stalls_makes_room_and_who_gets_further_does_not() {
    let unfinished = unfinished();
    let mut rooms = Vec::new();
    for _ in 0..32 {
        rooms.push(unfinished.reserve(MIB).await.unwrap());
    }
    tokio::time::advance(STALL_TIMEOUT).await;
    rooms[0].progressed();
    let began = Instant::now();
    let _next = unfinished.reserve(2 * MIB).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    let mut gone = Vec::new();
    for (nth, reservation) in rooms.iter_mut().enumerate() {
        if is_gone(reservation).await {
            gone.push(nth);
        }
    }
    assert_eq!(gone, [1, 2]);
    assert_eq!(unfinished.rows.lock().bytes, 32 * MIB);
    drop(rooms);
    assert_eq!(unfinished.rows.lock().bytes, 2 * MIB, "what was taken away is not given back again");
}

#[tokio::test(start_paused = true)]
async fn who_comes_waits_until_somebody_is_done() {
    let unfinished = unfinished();
    let all = unfinished.reserve(usize::MAX).await.unwrap();
    let waiting = [unfinished.reserve(MIB), unfinished.reserve(MIB)];
    let began = Instant::now();
    let done = async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        drop(all);
    };
    let [first, second] = waiting;
    let (first, second, ()) = tokio::join!(first, second, done);
    assert!(first.is_ok() && second.is_ok() && began.elapsed() < Duration::from_millis(30));
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_for_ever_and_not_too_many_do() {
    let unfinished = unfinished();
    let mut all = unfinished.reserve(usize::MAX).await.unwrap();
    let busy = async {
        loop {
            tokio::time::sleep(STALL_TIMEOUT / 2).await;
            all.progressed();
        }
    };
    let waiting = async { tokio::join!(unfinished.reserve(1), unfinished.reserve(1)) };
    let (first, second) = tokio::select! {
        ended = waiting => ended,
        () = busy => unreachable!("it does not end"),
    };
    assert_eq!((first.err(), second.err()), (Some(Failure::TooManyRequests), Some(Failure::TooManyRequests)));
}
