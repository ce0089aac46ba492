#include "engine/loop/timers.hpp"

#include <algorithm>

namespace redislock::engine {

timer::~timer() { cancel_timer(); }

void timer::cancel_timer() noexcept {
    if (queue_ != nullptr) queue_->remove(*this);
}

timer_queue::~timer_queue() {
    for (timer* armed_timer : heap_) armed_timer->queue_ = nullptr;
}

void timer_queue::arm(timer& timer, nanos at) {
    timer.cancel_timer();
    timer.queue_ = this;
    timer.at_ = at;
    heap_.push_back(&timer);
    timer.position_ = heap_.size() - 1;
    sift_up(timer.position_);
}

void timer_queue::run(nanos now) {
    while (!heap_.empty() && heap_.front()->at_ <= now) {
        timer& due = *heap_.front();
        remove(due);
        due.on_timer();
    }
}

void timer_queue::remove(timer& timer) noexcept {
    const std::size_t free_position = timer.position_;
    auto* last = heap_.back();
    heap_.pop_back();
    timer.queue_ = nullptr;
    if (last == &timer) return;
    put(last, free_position);
    sift_up(free_position);
    sift_down(last->position_);
}

void timer_queue::put(timer* timer, std::size_t position) noexcept {
    heap_[position] = timer;
    timer->position_ = position;
}

void timer_queue::sift_up(std::size_t position) noexcept {
    timer* moving = heap_[position];
    while (position > 0) {
        const std::size_t parent = (position - 1) / 4;
        if (heap_[parent]->at_ <= moving->at_) break;
        put(heap_[parent], position);
        position = parent;
    }
    put(moving, position);
}

void timer_queue::sift_down(std::size_t position) noexcept {
    timer* moving = heap_[position];
    for (;;) {
        const std::size_t first = position * 4 + 1;
        if (first >= heap_.size()) break;
        const std::size_t end = std::min(first + 4, heap_.size());
        std::size_t earliest = first;
        for (std::size_t child = first + 1; child < end; ++child) {
            if (heap_[child]->at_ < heap_[earliest]->at_) earliest = child;
        }
        if (heap_[earliest]->at_ >= moving->at_) break;
        put(heap_[earliest], position);
        position = earliest;
    }
    put(moving, position);
}

}  // namespace redislock::engine
